# Installs the programs that the checks need, on Debian with Rust. `.ci/run` reads this file.

# Everything that is kept between runs. Each program from conda-forge has a directory of its own there.
CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/lictor-ci
export PATH=$CACHE/cargo/bin:$PATH:$CACHE/vault/bin:$CACHE/nomad/bin:$CACHE/traefik/bin:$CACHE/seaweedfs/bin:$CACHE/links
PATH=$CACHE/kubernetes-server/bin:$CACHE/kubernetes-client/bin:$CACHE/kubernetes-helm/bin:$PATH:$CACHE/etcd/bin:$CACHE/coredns/bin
# Programs that use Consul and that Debian lacks.
INTEGRATIONS=(vault=2.0.1 nomad=1.11.3 traefik=3.7.1)
# A Prometheus with service discovery for Consul, which Debian's lacks. Tests find it as `prometheus-upstream`.
PROMETHEUS=2.34.0
# A server of S3, for the tests of backups. Its program is `weed`.
SEAWEEDFS=4.18
# A control plane of Kubernetes, and its clients. The first package also has the kubelet and kube-proxy.
KUBERNETES=(kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16)
COREDNS=1.8.4
# The linker for macOS, from PyPI.
ZIG=(ziglang==0.17.1 cargo-zigbuild==0.25.1)
# Programs from crates.io.
MDBOOK=0.5.4
NEXTEST=0.9.155
CARGO_DENY=0.22.3
CARGO_FUZZ=0.13.2

# Installs Debian packages without starting their daemons: tests start what they need.
debian_packages() {
    local root=() policy=/usr/sbin/policy-rc.d made= status=0
    [ "$(id -u)" = 0 ] || root=(sudo)
    if [ ! -e $policy ]; then
        made=yes
        printf '#!/bin/sh\nexit 101\n' | "${root[@]}" /usr/bin/install -m 755 /dev/stdin $policy
    fi
    # A list that cannot be updated matters only if the installation fails.
    "${root[@]}" apt-get update -q || true
    "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "$@" || status=$?
    [ -z "$made" ] || "${root[@]}" rm $policy
    return $status
}

# conda_package NAME[=VERSION]: fails where conda-forge is not available.
conda_package() {
    command -v micromamba >/dev/null && micromamba create -y -q -p "$CACHE/${1%=*}" -c conda-forge "$1"
}

# cargo_tool NAME VERSION [ARGUMENT...]: installs a program, unless that version is there. Optimizing it would take longer than all its uses.
cargo_tool() {
    CARGO_PROFILE_DEV_DEBUG=false cargo install --debug --locked --quiet --root "$CACHE/cargo" "$1@$2" "${@:3}"
}

target_directory() { cargo metadata --no-deps --format-version 1 | sed 's/.*"target_directory":"\([^"]*\)".*/\1/'; }

build_tools() {
    { cc --version && make --version; } >/dev/null 2>&1 || debian_packages gcc libc6-dev make
    cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
    cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
    command -v rsync >/dev/null || debian_packages rsync
    cargo nextest show-config version >/dev/null 2>&1 || cargo_tool cargo-nextest $NEXTEST
    cargo --version
}

test_tools() {
    local missing=() program
    # Tools that tests use. Outside CI, a test is skipped if its tool is missing.
    { ip -V && dig -v && curl -V && jq -V; } >/dev/null 2>&1 || missing+=(iproute2 bind9-dnsutils curl jq)
    command -v systemd-analyze >/dev/null || missing+=(systemd)
    command -v openssl >/dev/null || missing+=(openssl)
    command -v faketime >/dev/null || missing+=(faketime)
    command -v named-checkzone >/dev/null || missing+=(bind9-utils)
    command -v kdig >/dev/null || missing+=(knot-dnsutils)
    # Debian installs daemons in a directory that is not in every user's `PATH`.
    PATH=$PATH:/usr/sbin command -v haproxy >/dev/null || missing+=(haproxy)
    command -v victoria-metrics >/dev/null || missing+=(victoria-metrics)
    command -v promtool >/dev/null || missing+=(prometheus)
    # Programs that the book's pages describe or use.
    { ssh -V && PATH=$PATH:/usr/sbin command -v dropbear; } >/dev/null 2>&1 || missing+=(openssh-client dropbear-bin)
    PATH=$PATH:/usr/sbin command -v nginx >/dev/null || missing+=(nginx-light)
    PATH=$PATH:/usr/sbin command -v dnsmasq >/dev/null || missing+=(dnsmasq-base)
    # Nomad's bridge networks.
    PATH=$PATH:/usr/sbin command -v iptables >/dev/null || missing+=(iptables)
    [ -x /usr/lib/cni/bridge ] || missing+=(containernetworking-plugins)
    # The tests of the web UI drive a real browser.
    { chromium --version && chromedriver --version; } >/dev/null 2>&1 || missing+=(chromium chromium-driver)
    command -v patroni >/dev/null || missing+=(patroni postgresql python3-consul)
    # Docker Compose runs two datacenters, if containers can be started.
    ! docker version >/dev/null 2>&1 || docker-compose version >/dev/null 2>&1 || missing+=(docker-compose)
    # The shell and the root certificates of the container image.
    [ -f /usr/share/doc/busybox-static/copyright ] || missing+=(busybox-static)
    [ -d /usr/share/ca-certificates/mozilla ] || missing+=(ca-certificates)
    # `tests/run programs` installs PyPI packages with pip.
    python3 -m pip --version >/dev/null 2>&1 || missing+=(python3 python3-pip python3-venv)
    [ ${#missing[@]} = 0 ] || debian_packages "${missing[@]}"
    for program in "${INTEGRATIONS[@]}"; do
        command -v "${program%=*}" >/dev/null || conda_package "$program" || echo "$program is not available"
    done
    for program in "${KUBERNETES[@]}"; do
        [ -d "$CACHE/${program%=*}/bin" ] || conda_package "$program" || echo "$program is not available"
    done
    command -v weed >/dev/null || conda_package seaweedfs=$SEAWEEDFS || echo "seaweedfs is not available"
    if [ -x "$CACHE/prometheus/bin/prometheus" ] || conda_package prometheus=$PROMETHEUS; then
        mkdir -p "$CACHE/links" && ln -sf ../prometheus/bin/prometheus "$CACHE/links/prometheus-upstream"
    fi
}

# What `tests/kubernetes/on-a-node` needs in addition to `test_tools`. Only the tier `release` runs it.
kubernetes_node_tools() {
    # Docker may have installed its own containerd and runc.
    command -v containerd >/dev/null || debian_packages containerd runc
    command -v coredns >/dev/null || conda_package coredns=$COREDNS
}

# What `examples/deploy/release.sh` needs for Windows and macOS, beside Rust's libraries for them.
cross_tools() {
    { x86_64-w64-mingw32-gcc --version && zip --version && unzip -v; } >/dev/null 2>&1 || debian_packages gcc-mingw-w64-x86-64-win32 zip unzip
    [ -x "$CACHE/zig/bin/pip" ] || python3 -m venv "$CACHE/zig" || { debian_packages python3-venv && python3 -m venv "$CACHE/zig"; }
    "$CACHE/zig/bin/pip" install -q --disable-pip-version-check "${ZIG[@]}"
    PATH=$PATH:$CACHE/zig/bin
    export CARGO_ZIGBUILD_PYTHON_PATH=$CACHE/zig/bin/python
}
