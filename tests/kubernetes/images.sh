# shellcheck shell=bash
# Builds clusterd/package/Dockerfile without a registry, and leaves archives of the images in
# FOLDER.
#
#   images.sh FOLDER BINARY RELEASED-BINARY
#
# Both base images are a minimal Debian. Every line of the Dockerfile runs, but `cargo` is a script that
# delivers the given binary: the profile dist takes longer to compile than all scenarios take to run.
set -euo pipefail
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
# shellcheck source=.ci/tools.sh
. "$root/.ci/tools.sh"
folder=$1 binary=$2 released=$3
if [ ! -x "$binary" ] || [ ! -x "$released" ]; then die "$binary or $released is missing"; fi
export BUILDAH_ISOLATION=chroot

buildah() { command buildah --root "$folder/storage" --runroot "$folder/state" --storage-driver overlay --storage-opt overlay.skip_mount_home=true "$@"; }

debian() { # folder
  mkdir "$1" && mmdebstrap --quiet --variant=minbase trixie "$1/root.tar" http://deb.debian.org/debian
}

build() { # name argument...
  buildah build --layers --pull-never -t "localhost/$1" "${@:2}" >"$folder/build.log" 2>&1 || { cat "$folder/build.log"; exit 1; }
}

derive() { # name line...
  printf '%s\n' "${@:2}" >"$folder/context/Dockerfile"
  build "$1" "$folder/context"
}

save() { buildah push -q "localhost/$1" "docker-archive:$folder/${1/:/-}.tar:localhost/$1"; }

cached debian-trixie debian
mkdir -p "$folder"/{context,prebuilt}
rm -f "$folder"/*.tar
cp "$cache/debian-trixie/root.tar" "$folder/context/"
cp "$binary" "$folder/prebuilt/clusterd"
strip -o "$folder/context/released" "$released"
printf '%s\n' '#!/bin/sh' 'test -e Cargo.lock && test ! -e target && install -D /mnt/clusterd target/dist/clusterd' >"$folder/context/cargo"
chmod +x "$folder/context/cargo"

derive debian 'FROM scratch' 'ADD root.tar /' 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin'
derive rust 'FROM localhost/debian' 'COPY cargo /usr/local/bin/'
derive pause:1 'FROM localhost/debian' 'ENTRYPOINT ["sleep", "infinity"]'
# The cache of layers does not notice a change of a mounted file, but one of the context.
stamp=$(mktemp -p "$root" .image-XXXXXX.log)
trap 'rm "$stamp"' EXIT
build clusterd:current --build-arg BUILD_IMAGE=localhost/rust --build-arg RUNTIME_IMAGE=localhost/debian -v "$folder/prebuilt:/mnt:ro" \
  --ignorefile "$root/clusterd/package/Dockerfile.dockerignore" -f "$root/clusterd/package/Dockerfile" "$root"
derive clusterd:0.2.0 'FROM localhost/clusterd:current' 'COPY released /usr/local/bin/clusterd'
for image in pause:1 clusterd:current clusterd:0.2.0; do save $image; done
echo "the images are built after $SECONDS s"
