# What must hold before a change lands, as far as GitHub's machines get in their time: all but the tests on a control plane.
name: check

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The scripts install Debian's packages, and the lab makes namespaces and loads programs.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
    - uses: actions/checkout@v4
    - run: rustup component add clippy rustfmt
    - run: testbed/check --no-cluster

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
    - uses: actions/checkout@v4
    - run: docker build -f manifests/Dockerfile -t herald:latest .
    - run: docker run --rm herald:latest --version
