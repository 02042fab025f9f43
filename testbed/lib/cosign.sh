#!/usr/bin/env bash
# Fetches cosign, which Debian 12 lacks, from conda-forge once, into ${XDG_CACHE_HOME:-~/.cache}/herald-testbed/;
# prints where it is. One that is in the PATH serves as well.
set -euo pipefail

version=3.0.4
! command -v cosign || exit 0
directory=${XDG_CACHE_HOME:-$HOME/.cache}/herald-testbed/cosign-$version
if [ ! -x "$directory/bin/cosign" ]; then
    command -v micromamba >/dev/null || { echo "install cosign $version, or micromamba, which fetches it" >&2; exit 1; }
    echo "fetching cosign $version (conda-forge)" >&2
    micromamba create --quiet --yes --prefix "$directory" --channel conda-forge "cosign=$version" >&2
fi
echo "$directory/bin/cosign"
