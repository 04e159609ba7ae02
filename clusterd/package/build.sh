#!/usr/bin/env bash
# Builds a Debian package and a tar archive of clusterd: target/package/clusterd_VERSION_ARCH.deb and clusterd-VERSION-ARCH.tar.gz.
#   clusterd/package/build.sh [--binary FILE]     FILE instead of a new build by optimize.sh
# Needs dpkg-deb for the package; where it is missing, only the archive is built, and the exit status says so.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
binary=''
while [ $# -gt 0 ]; do
  case $1 in
  --binary) binary=${2:?--binary needs a file}; shift 2 ;;
  *) echo "usage: $0 [--binary FILE]" >&2; exit 2 ;;
  esac
done
target=${CARGO_TARGET_DIR:-target}
if [ -z "$binary" ]; then
  clusterd/package/optimize.sh --features connectors
  binary=$target/optimized/clusterd
fi
version=$("$binary" --version | awk '{print $2}')
machine=$(uname -m)
out=$target/package
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
mkdir -p "$out"

name=clusterd-$version-$machine
mkdir "$stage/$name"
install -m 755 -s "$binary" "$stage/$name/clusterd"
install -m 644 README.md CHANGELOG.md LICENSE clusterd/package/clusterd.service clusterd/package/clusterd.env "$stage/$name"
mkdir "$stage/$name/completions"
for shell in bash zsh fish; do "$binary" completions $shell >"$stage/$name/completions/clusterd.$shell"; done
tar -C "$stage" --owner=0 --group=0 -czf "$out/$name.tar.gz" "$name"
echo "$out/$name.tar.gz"

command -v dpkg-deb >/dev/null || { echo "dpkg-deb is not installed: no Debian package" >&2; exit 1; }
case $machine in
x86_64) arch=amd64 ;;
aarch64) arch=arm64 ;;
*) arch=$machine ;;
esac
root=$stage/deb
install -D -m 755 "$stage/$name/clusterd" "$root/usr/bin/clusterd"
install -D -m 644 clusterd/package/clusterd.service "$root/lib/systemd/system/clusterd.service"
install -D -m 644 clusterd/package/clusterd.env "$root/etc/default/clusterd"
install -D -m 644 "$stage/$name/completions/clusterd.bash" "$root/usr/share/bash-completion/completions/clusterd"
install -D -m 644 "$stage/$name/completions/clusterd.zsh" "$root/usr/share/zsh/vendor-completions/_clusterd"
install -D -m 644 "$stage/$name/completions/clusterd.fish" "$root/usr/share/fish/vendor_completions.d/clusterd.fish"
install -D -m 644 LICENSE "$root/usr/share/doc/clusterd/copyright"
install -D -m 644 README.md "$root/usr/share/doc/clusterd/README.md"
install -d "$root/DEBIAN"
install -m 755 clusterd/package/debian/{postinst,prerm,postrm} "$root/DEBIAN"
echo /etc/default/clusterd >"$root/DEBIAN/conffiles"
libc=$(objdump -T "$binary" 2>/dev/null | grep -o 'GLIBC_2\.[0-9]*' | sort -uV | tail -n 1)
# The client of Kafka uses those of the system.
libraries=$(objdump -p "$binary" 2>/dev/null | sed -n 's/.*NEEDED *libssl\.so\.3$/libssl3, /p; s/.*NEEDED *libz\.so\.1$/zlib1g, /p' | tr -d '\n')
cat >"$root/DEBIAN/control" <<END
Package: clusterd
Version: $version
Architecture: $arch
Maintainer: The clusterd developers <clusterd@localhost>
Depends: libc6 (>= ${libc#GLIBC_}), libgcc-s1, ${libraries}adduser
Section: database
Priority: optional
Installed-Size: $(du -sk "$root/usr" | cut -f 1)
Description: streaming SQL database with incrementally maintained views
 One binary that speaks the PostgreSQL protocol and keeps materialized views
 up to date on every write. Several nodes form an environment without a
 coordinator.
END
dpkg-deb --root-owner-group --build "$root" "$out/clusterd_${version}_$arch.deb" >/dev/null
echo "$out/clusterd_${version}_$arch.deb"
