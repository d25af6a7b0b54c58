#!/usr/bin/env bash
# Builds a release. Each architecture has one static binary, as an archive, a Debian package and a container image.
#
#   examples/deploy/release.sh [DIRECTORY]                  a new directory; by default target/release-VERSION
#   examples/deploy/release.sh -a ARCHITECTURE [DIRECTORY]  only x86_64, or only aarch64
#
# examples/deploy/README.md lists what it needs.
set -euo pipefail
USAGE='usage: examples/deploy/release.sh [-a ARCHITECTURE] [DIRECTORY]'
caller=$PWD
cd "$(dirname "$0")/../.."
source examples/deploy/common.sh

# Fails before the first build, which takes long.
check_cross_tools() {
    local alternative="or leave out $architecture with -a $NATIVE_ARCHITECTURE"
    [ -d "$(rustc --print target-libdir --target "$platform")" ] ||
        fail "Rust has no library for $platform: run \`rustup target add $platform\`, $alternative"
    [ -f "$("$architecture-linux-gnu-gcc" -print-file-name=libc.a 2>/dev/null)" ] ||
        fail "cannot link for $architecture: install gcc-${architecture/_/-}-linux-gnu and $(libc_package), $alternative"
}

build_program() {
    local linker=CARGO_TARGET_${architecture^^}_UNKNOWN_LINUX_GNU_LINKER
    is_native || local -x "$linker=${!linker:-$architecture-linux-gnu-gcc}"
    # With --target, the flag does not apply to the macros and build scripts.
    RUSTFLAGS="${RUSTFLAGS:-} -C target-feature=+crt-static" PROGRAMS=lictor examples/deploy/build.sh --target "$platform"
}

# write_archive PROGRAM NAME
write_archive() {
    mkdir "$stage/$2"
    cp "$1" README.md CHANGELOG.md SECURITY.md LICENSE-* examples/deploy/lictor.{service,hcl} "$stage/$2/"
    notices lictor >"$stage/$2/THIRD-PARTY-NOTICES"
    tar --create --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX \
        --directory="$stage" "$2" | gzip -9 --no-name >"$stage/files/$2.tar.gz"
}

# write_image PROGRAM NAME
write_image() {
    local context=$stage/$2.image
    local tag=lictor:$version

    examples/deploy/image.sh -a "$architecture" "$context/root" "$1"
    docker build --quiet --platform "linux/$debian_architecture" --tag "$tag" \
        --file examples/multi-dc/Dockerfile "$context" >/dev/null
    docker save "$tag" | gzip --no-name >"$stage/files/$2.image.tar.gz"

    # The engine keeps no image that this machine cannot run.
    is_native || docker rmi "$tag" >/dev/null
}

# The native one is last, so that its image keeps the tag.
architectures=(aarch64 x86_64)
[ "$NATIVE_ARCHITECTURE" != aarch64 ] || architectures=(x86_64 aarch64)
while getopts :a: flag; do
    case $flag in
    a) architectures=("$OPTARG") ;;
    *) fail "$USAGE" ;;
    esac
done
shift $((OPTIND - 1))
[ $# -le 1 ] || fail "$USAGE"

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
output=$(cd "$caller" && realpath -m "${1:-$target/release-$version}")
: "${SOURCE_DATE_EPOCH:=$(git log -1 --format=%ct 2>/dev/null || stat --format=%Y Cargo.lock)}"
export SOURCE_DATE_EPOCH

[ ! -e "$output" ] || fail "$output exists: remove it, or name another directory"
docker version >/dev/null 2>&1 || fail "Docker does not respond, and the image needs it: start the engine"
require dpkg-shlibdeps dpkg-dev
require python3 python3
for architecture in "${architectures[@]}"; do
    select_architecture "$architecture"
    is_native || check_cross_tools
done

# The directory appears only when it is complete.
mkdir -p "$(dirname "$output")"
stage=$(mktemp -d "$output.XXXXXX")
trap 'rm -r "$stage"' EXIT
mkdir "$stage/files"

for architecture in "${architectures[@]}"; do
    select_architecture "$architecture"
    program=$target/$platform/dist/lictor
    name=lictor-$version-linux-$architecture

    build_program
    write_archive "$program" "$name"
    examples/deploy/deb.sh -a "$architecture" -o "$stage/files" "$program"
    write_image "$program" "$name"
done

(cd "$stage/files" && sha256sum -- * >../SHA256SUMS && mv ../SHA256SUMS .)
mv "$stage/files" "$output"
echo "$output:"
cat "$output/SHA256SUMS"
