#!/usr/bin/env bash
# Builds the release before the checked-out commit, for the test that upgrades from it and back:
# the last tag before it, or the last commit that people ran without one. Keeps it in
# ${XDG_CACHE_HOME:-~/.cache}/herald-testbed/ and says only what it does. With --directory it prints
# where the result is: the program `herald` and the directory `manifests`. Needs what testbed/check
# installs, and takes about seven minutes on two cores, once for each release.
set -euo pipefail

first=1247563a5e01c61fb47c3a42b048a4e9991bd867
repository=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/herald-testbed
export PATH="$HOME/.cargo/bin:$PATH"

# Tests run as root, in a checkout that may be somebody else's.
history() { git -c safe.directory='*' -C "$repository" "$@"; }

release=$(history describe --tags --abbrev=0 --match 'v[0-9]*' HEAD^ 2>/dev/null || echo "$first")
commit=$(history rev-parse --verify --quiet "$release^{commit}") || {
    echo "the history has no $release: fetch all of it (git fetch --unshallow --tags)" >&2
    exit 1
}
directory=$cache/release-${commit:0:16}

case ${1:-} in
    '') ;;
    --directory) echo "$directory"; exit 0 ;;
    *) echo "usage: testbed/lib/release-before.sh [--directory]" >&2; exit 2 ;;
esac

[ -x "$directory/herald" ] && exit 0
mkdir -p "$cache"
exec 9>"$cache/release-lock"
flock 9
[ -x "$directory/herald" ] && exit 0
work=$(mktemp -d "$cache/build.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

echo "building $release, to upgrade from (about seven minutes on two cores, once)"
mkdir "$work/source" "$work/release"
history archive "$commit" | tar -x -C "$work/source"
(cd "$work/source" && CARGO_TARGET_DIR=$work/target nice cargo build --quiet --locked --bin herald)
mv "$work/target/debug/herald" "$work/source/manifests" "$work/release/"
rm -rf "$directory"
mv "$work/release" "$directory"
# Releases that nobody upgrades from any more.
find "$cache" -mindepth 1 -maxdepth 1 -type d -name 'release-*' ! -path "$directory" -mtime +30 \
    -exec rm -rf {} +
