#!/usr/bin/env bash
# Rehearses a release of the committed files: tags a clone, publishes it to a registry in a network namespace that
# reaches nothing else, and takes and verifies all of it as a user would. A key signs in the place of the workflow's
# identity. The argument is the directory with herald-amd64.tar and herald-arm64.tar.
set -euo pipefail

[ $# -ge 1 ] || { echo "usage: testbed/lib/rehearse.sh DIRECTORY" >&2; exit 2; }
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
. "$here/packages.sh"

if [ "$1" != --inside ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
    mkdir "$work/files"
    cp "$1"/herald-{amd64,arm64}.tar{,.sbom.json} "$work/files/"
    cd "$work"
    install_packages skopeo jq openssl
    # Unpacked and not installed: Debian would start it for this machine.
    apt-get download -qq -o APT::Sandbox::User=root docker-registry
    dpkg-deb -x docker-registry_*.deb .
    "$here/kubernetes.sh"
    ln -s "$("$here/cosign.sh")" "$("$here/helm.sh")" "$("$here/kubernetes.sh" --directory)/kubectl" usr/bin/
    git clone --quiet --no-tags "$here/../.." clone
    HOME=$work PATH=$work/usr/bin:$PATH unshare --net --pid --fork --kill-child "$here/rehearse.sh" --inside
    exit
fi

trap 'echo "FAILED: $BASH_COMMAND" >&2; [ ! -e log ] || tail log >&2' ERR
git config --global user.name rehearsal
git config --global user.email rehearsal@example.org
clone/testbed/tag Example/herald >/dev/null
tag=$(git -C clone tag)
version=${tag#v}
git -C clone checkout --quiet "$tag"
for manual in clone/{.,manifests}/README.md; do
    grep -qF "/example/herald/charts/herald --version $version" "$manual"
    [ -z "$(grep -E 'no published image|helm .* manifests/chart |-k manifests' "$manual" | tee -a log)" ]
done
echo "ok: the manuals of $tag install what is published"

ip link set lo up
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=registry -addext subjectAltName=IP:127.0.0.2 \
    -keyout tls.key -out tls.crt 2>log
export SSL_CERT_FILE=$PWD/tls.crt COSIGN_PASSWORD=''
cat >registry.yaml <<TEXT
version: 0.1
storage: {filesystem: {rootdirectory: $PWD/registry}}
http: {addr: "127.0.0.2:5000", tls: {certificate: tls.crt, key: tls.key}}
TEXT
docker-registry serve registry.yaml &>registry.log &
until grep -qs 'listening on' registry.log; do kill -0 $!; sleep 0.1; done
repository=127.0.0.2:5000/example/herald
for name in ours other; do cosign generate-key-pair --output-key-prefix "$name" &>log; done
clone/testbed/publish "$repository" files ours.key &>log
tail -n 1 log

for name in "$repository" "$repository/charts/herald"; do
    cosign verify --key ours.pub --insecure-ignore-tlog "$name:$version" &>log
    if cosign verify --key other.pub --insecure-ignore-tlog "$name:$version" &>log; then false; fi
    echo "ok: $name:$version is signed by our key, and by no other"
done
for arch in amd64 arm64; do
    skopeo copy --quiet --override-arch "$arch" --digestfile pulled "docker://$repository:$version" "oci:$arch"
    [ "$(cat pulled)" = "$(tar -xOf "files/herald-$arch.tar" index.json | jq -r '.manifests[0].digest')" ]
    cosign verify-attestation --key ours.pub --insecure-ignore-tlog --type cyclonedx "$repository@$(cat pulled)" &>log
    echo "ok: a node with $arch gets its image, with a signed list of what is in it"
done
image=$repository@$(skopeo inspect --format '{{.Digest}}' "docker://$repository:$version")
helm template herald "oci://$repository/charts/herald" --version "$version" >chart.yaml 2>log
for file in chart.yaml files/herald{,-raft}.yaml; do grep -qF "image: $image" "$file"; done
for file in $(grep -oh "/download/$tag/[a-z.-]*" clone/{.,manifests}/README.md); do [ -s "files/${file##*/}" ]; done
echo "ok: the chart and the manifests name that image"
