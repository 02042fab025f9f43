# A tag that testbed/tag has made publishes that version: the image for both processors, the chart, the manifests.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  image:
    strategy:
      matrix:
        include:
        - arch: amd64
          runner: ubuntu-24.04
        - arch: arm64
          runner: ubuntu-24.04-arm
    runs-on: ${{ matrix.runner }}
    # What testbed/image needs: Debian 12, root and rustup.
    container: rust:1.95-bookworm
    steps:
    - uses: actions/checkout@v4
    - name: Compare the tag with the versions in the files
      run: |
        test "v$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)" = "$GITHUB_REF_NAME"
        grep -qx "version: ${GITHUB_REF_NAME#v}" manifests/chart/Chart.yaml
        grep -qx "appVersion: ${GITHUB_REF_NAME#v}" manifests/chart/Chart.yaml
        grep -qF "${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}" README.md ||
          { echo "the README does not name this image: make the tag with testbed/tag $GITHUB_REPOSITORY"; exit 1; }
    - name: Build
      env:
        ARCH: ${{ matrix.arch }}
      run: |
        git config --global --add safe.directory "$PWD"
        testbed/image --arch "$ARCH" --output "herald-$ARCH.tar" \
          --name "ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
    - uses: actions/upload-artifact@v4
      with:
        name: image-${{ matrix.arch }}
        path: herald-*.tar*
        if-no-files-found: error

  publish:
    needs: image
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      # For signatures without a key of our own.
      id-token: write
    steps:
    - uses: actions/checkout@v4
    - uses: actions/download-artifact@v4
      with:
        merge-multiple: true
        path: files
    - uses: sigstore/cosign-installer@v4.0.0
    - name: Log in
      env:
        TOKEN: ${{ github.token }}
      run: |
        docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
    - run: testbed/publish "ghcr.io/${GITHUB_REPOSITORY,,}" files
    - name: Attach all of it to the release
      env:
        GH_TOKEN: ${{ github.token }}
      run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes files/*
