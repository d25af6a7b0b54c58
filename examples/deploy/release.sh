#!/usr/bin/env bash
# Builds a release from one static binary: an archive, the Debian package, the container image, and their checksums.
#
#   examples/deploy/release.sh [DIRECTORY]     a new directory; by default target/release-VERSION
#
# Needs Debian with Rust, dpkg-dev and Docker. See examples/deploy/README.md.
set -euo pipefail
fail() { echo "release.sh: $1" >&2; exit 1; }
case ${1:-} in -*) fail "usage: examples/deploy/release.sh [DIRECTORY]" ;; esac
output=${1:+$(realpath -m "$1")}
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
platform=$(rustc --print host-tuple)
: "${output:=$target/release-$version}"
: "${SOURCE_DATE_EPOCH:=$(git log -1 --format=%ct 2>/dev/null || stat --format=%Y Cargo.lock)}"
export SOURCE_DATE_EPOCH

[ ! -e "$output" ] || fail "$output exists: remove it, or name another directory"
docker version >/dev/null 2>&1 || fail "Docker does not respond, and the image needs it: start the engine"
command -v dpkg-shlibdeps >/dev/null || fail "dpkg-shlibdeps is missing, and the package needs it: install dpkg-dev"

# With --target, the flag does not apply to the macros and build scripts.
RUSTFLAGS="${RUSTFLAGS:-} -C target-feature=+crt-static" PROGRAMS=lictor examples/deploy/build.sh --target "$platform"
program=$target/$platform/dist/lictor

# The directory appears only when it is complete.
mkdir -p "$(dirname "$output")"
stage=$(mktemp -d "$output.XXXXXX")
trap 'rm -r "$stage"' EXIT
name=lictor-$version-linux-${platform%%-*}
mkdir "$stage/files" "$stage/$name"

cp "$program" README.md CHANGELOG.md SECURITY.md LICENSE-* examples/deploy/lictor.{service,hcl} "$stage/$name/"
tar --create --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX \
    --directory="$stage" "$name" | gzip -9 --no-name >"$stage/files/$name.tar.gz"

examples/deploy/deb.sh -o "$stage/files" "$program"

examples/deploy/image.sh "$stage/image/root" "$program"
docker build --quiet --tag "lictor:$version" --file examples/multi-dc/Dockerfile "$stage/image" >/dev/null
docker save "lictor:$version" | gzip --no-name >"$stage/files/$name.image.tar.gz"

(cd "$stage/files" && sha256sum -- * >../SHA256SUMS && mv ../SHA256SUMS .)
mv "$stage/files" "$output"
echo "$output:"
cat "$output/SHA256SUMS"
