# Runs one page: `bash page.sh KIND GIVEN SOURCES`, as the first process of new namespaces (network,
# mounts, processes, host name), or for the kind `debian` in a container. The directory GIVEN
# contains `lictor`, the binary; `bin`, replacements for programs that are not available; `programs`, links to
# those that the page needs; `steps`, numbered scripts that all run in this shell. The byte 1E and the step's number are printed before
# each step. All processes end with the namespaces, and the host's files are not changed.
set -euo pipefail
exec 2>&1
kind=$1 given=$2 sources=${3:-} scratch=$2
[ "$kind" != debian ] || scratch=/run/page

mkdir -p "$scratch/over"
if [ "$kind" = debian ]; then
    # systemd-resolved considers the network down if there is only a loopback interface.
    ip link add eth0 type veth peer name far
    ip addr add 10.0.1.7/24 dev eth0
    ip link set far up
    ip link set eth0 up
    ip link set lo up
else
    # An in-memory overlay receives the page's writes to the host's directories.
    mount -t tmpfs tmpfs "$scratch/over"
    for directory in /etc /usr/bin /usr/local /var/lib /var/log; do
        mkdir -p "$scratch/over$directory/upper" "$scratch/over$directory/work"
        mount -t overlay overlay \
            -o "lowerdir=$directory,upperdir=$scratch/over$directory/upper,workdir=$scratch/over$directory/work" "$directory"
    done
    mount -t tmpfs tmpfs /run
    mount -t tmpfs tmpfs /dev/shm
    ip link set lo up
    install -m 755 "$given"/bin/* /usr/local/bin
    mkdir -p /etc/systemd/system
    [ -z "$sources" ] || cp "$sources/examples/deploy/lictor.service" /etc/systemd/system
fi
hostname host-a
printf '127.0.0.1 localhost host-a\n::1 localhost\n' >/etc/hosts
ln -sf "$given/lictor" /usr/bin/lictor
mkdir -p /etc/lictor.d /var/lib/lictor /var/log/lictor "$scratch/over/home" "$scratch/over/logs" "$scratch/over/units"
export HOME=$scratch/over/home PATH=/usr/local/bin:/usr/local/sbin:/usr/bin:/usr/sbin:/bin:/sbin:$given/programs
export LICTOR_PAGE_UNITS=$scratch/over/units LICTOR_PAGE_GIVEN=$given
logs=$scratch/over/logs units=$scratch/over/units
cd "$HOME"

# Validates configuration files. Sets bind_addr, because the host has only a loopback address.
valid() {
    printf 'bind_addr = "127.0.0.1"\n' >"$logs/bind.hcl"
    lictor validate "$logs/bind.hcl" "$@"
}

# Repeats a command until it succeeds, for at most `wait_limit` seconds. Prints its output if it never does.
eventually() {
    local start=$SECONDS
    until "$@" >"$logs/eventually" 2>&1; do
        if ((SECONDS - start >= ${wait_limit:-30})); then
            printf 'never: %s\n' "$*"
            cat "$logs/eventually"
            return 1
        fi
        # Frequent attempts take CPU time from the program that the page waits for.
        if ((SECONDS - start < 2)); then sleep 0.05; else sleep 0.5; fi
    done
}

# Whether the agent at an address knows a leader and exactly these nodes as alive.
knows() {
    local address=$1 wanted found
    shift
    curl -sf "http://$address:8500/v1/status/leader" | grep -q : || return
    wanted=$(printf '%s\n' "$@" | sort)
    found=$(curl -sf "http://$address:8500/v1/health/state/passing" | jq -r '.[] | select(.CheckID == "serfHealth").Node' | sort)
    [ "$wanted" = "$found" ] || { echo "$found" && return 1; }
}

# The barrier of tests/src/barrier.rs: `settled ADDRESS NAME` succeeds if that agent is registered, and has a current view of its own.
settled() {
    local get=(curl -sf -H "X-Consul-Token: ${CONSUL_HTTP_TOKEN:-}") metrics
    "${get[@]}" "http://$1:8500/v1/health/node/$2?consistent" | grep passing || return
    metrics=$("${get[@]}" "http://$1:8500/v1/agent/metrics?format=prometheus") || return
    grep '^lictor_view_index [1-9]' <<<"$metrics" && grep -x 'lictor_unsent_services 0' <<<"$metrics"
}

# An agent does not run in the operator's shell.
UNSET=(env -u CONSUL_HTTP_ADDR -u CONSUL_HTTP_TOKEN -u CONSUL_CACERT)
# `start NAME FLAGS...` starts an agent of the book's cluster, hidden from the page's job list. `stop NAME` and
# `kill_at_once NAME` stop it. On the host with this name (`hostname NAME`), `systemctl` uses it as the unit `lictor`.
start() {
    local name=$1
    shift
    set -- lictor agent -node="$name" "$@"
    printf '%q ' "$@" >"$units/lictor@$name.command"
    "${UNSET[@]}" "$@" >>"$logs/$name.log" 2>&1 &
    echo $! >"$units/lictor@$name.pid"
    disown $!
}
stop() {
    local pid
    pid=$(cat "$units/lictor@$1.pid")
    kill "${2:--TERM}" "$pid"
    while kill -0 "$pid" 2>/dev/null; do sleep 0.02; done
}
kill_at_once() { stop "$1" -KILL; }

# `host NAME ADDRESS` creates a host with its own network, name, configuration and data. All hosts are in 10.0.0.0/8, this
# one, `host-a`, at 10.255.0.1. `on NAME COMMAND...` runs a command on a host.
declare -A hosts=()
host() {
    [ ${#hosts[@]} != 0 ] || {
        ip link add hosts type bridge
        ip addr add 10.255.0.1/8 dev hosts
        ip link set hosts up
        hosts[host-a]=$$
    }
    unshare --net --mount --uts sleep infinity &
    hosts[$1]=$!
    disown $!
    until [ "$(readlink /proc/$!/ns/uts)" != "$(readlink /proc/$$/ns/uts)" ]; do sleep 0.01; done
    ip link add "$1" type veth peer name eth0 netns $!
    ip link set "$1" master hosts up
    on "$1" sh -c "hostname $1; ip link set lo up; ip addr add $2/8 dev eth0; ip link set eth0 up
        mount -t tmpfs -o mode=700 tmpfs /var/lib/lictor; mount -t tmpfs tmpfs /etc/lictor.d"
}
on() {
    nsenter --target "${hosts[$1]}" --net --mount --uts --wdns="$PWD" -- "${@:2}"
}
export -f knows
ssh() { on "${1#*@}" bash -ec "${*:2}"; }
# `scp [FLAGS] SOURCE... HOST:[DIRECTORY]`
scp() {
    local source target=${*: -1}
    target=${target#*@}
    local directory=${target#*:}
    for source in "${@:1:$#-1}"; do
        [[ $source = -* ]] || on "${target%%:*}" cp -rp "$source" "${directory:-$HOME}"
    done
}

# `background [NAME] TEXT` runs a command in the background, here or on a host, with an open stdin as in a terminal.
background() {
    local where=()
    [ $# = 1 ] || where=(on "$1")
    "${where[@]}" bash -c "exec ${*: -1}" < <(exec sleep infinity) >>"$logs/background.log" 2>&1 &
    disown $!
}
# `patiently TEXT` runs each line repeatedly until it succeeds. A line that ends with `&` runs in the background.
patiently() {
    local line
    while read -r line; do
        case $line in
        *'&') background "${line%&}" ;;
        *)
            eventually sh -c "$line" || return
            cat "$logs/eventually"
            ;;
        esac
    done <<<"$1"
}

# `start_on HOST FLAGS...` starts a host's agent as the first five minutes do. It is the unit `lictor` there, and `stop HOST` stops it.
start_on() {
    local command=(lictor agent -config-dir=/etc/lictor.d -data-dir=/var/lib/lictor "${@:2}")
    printf '%q ' "${command[@]}" >"$units/lictor@$1.command"
    nsenter --target "${hosts[$1]}" --net --mount --uts -- "${UNSET[@]}" "${command[@]}" >>"$logs/$1.log" 2>&1 &
    echo $! >"$units/lictor@$1.pid"
    disown $!
}
# `serve_folder DIRECTORY ADDRESS` copies a folder of `lictor init` to its host, and starts the server.
serve_folder() {
    scp "$1/$2"/* "$2:/etc/lictor.d"
    start_on "$2"
}
# `datacenter DIRECTORY ADDRESS,... FLAGS...` runs `lictor init`, starts the servers on new hosts, and sets `invitation`.
datacenter() {
    local address
    lictor init -out="$1" -servers="$2" "${@:3}"
    for address in ${2//,/ }; do host "$address" "$address"; done
    for address in ${2//,/ }; do serve_folder "$1" "$address"; done
    eventually sh -c ". $1/admin.env && lictor invite >$logs/invitation"
    invitation=$(cat "$logs/invitation")
}
# `invited NAME ADDRESS` adds a host with a sidecar.
invited() {
    host "$1" "$2"
    start_on "$1" -invitation="$invitation"
    eventually prints "^$2\$" on "$1" dig +short @127.0.0.1 -p 8600 "$1.node.consul"
}
# `as_operator TEXT` runs commands as on the operator's machine, the only one with `admin.env`.
as_operator() { (. cluster/admin.env && eval "$1"); }

# The management tokens that must not stay on host-a.
guarded_tokens=()
guard_admin_token() { guarded_tokens+=("$(as_operator 'echo "$CONSUL_HTTP_TOKEN"')"); }
# Leaves the shell only a temporary token, as start/first-five-minutes.md does.
use_temporary_token() {
    local create='lictor acl token create -description=guides -policy-name=global-management -expires-ttl=1h -format=json'
    CONSUL_HTTP_TOKEN=$(as_operator "$create" | jq -er .SecretID)
    export CONSUL_HTTP_TOKEN
    unset CONSUL_HTTP_ADDR CONSUL_CACERT
    guard_admin_token
    guarded_tokens+=("$CONSUL_HTTP_TOKEN")
}
# Fails if a guarded token is in a file that the page has written on host-a, or in one of the shell's running jobs.
# The folders of `lictor init` stand for the operator's machine.
check_guarded_tokens() {
    local places=(/var/lib/lictor "$scratch"/over/{etc,var/log}/upper "$HOME" "$logs/host-a.log" "$units/lictor@host-a.log")
    local pid token
    for pid in $(jobs -p); do places+=("/proc/$pid/environ" "/proc/$pid/cmdline"); done
    for token in "${guarded_tokens[@]}"; do
        # The output decides, because grep also fails for a file that is absent.
        if { grep -rlsF --devices=skip --exclude-dir='cluster*' -e "$token" "${places[@]}" || true; } | grep .; then
            echo 'these files of host-a have a management token'
            return 1
        fi
    done
}

# Gives the shell the token and the function `api` with which applications/register.md begins.
as_application() {
    as_operator 'lictor acl token create -service-identity=web -format=json' | jq -r .SecretID >web.token
    CONSUL_HTTP_TOKEN=$(cat web.token)
    export CONSUL_HTTP_TOKEN
    eval "$(grep '^api() ' "$sources/docs/src/applications/register.md")"
}
# `prints PATTERN COMMAND...` succeeds if the command prints a matching line.
prints() { "${@:2}" | grep -- "$1"; }
# `fails COMMAND...`: unlike `! COMMAND`, it ends the page if the command succeeds.
fails() { ! "$@"; }

ended() {
    local code=$?
    [ $code = 0 ] || tail -n 5 "$logs"/*.log "$units"/*.log 2>/dev/null
    exit $code
}
trap ended EXIT
printf '\036000\n'
case $kind in
agent | debian)
    start host-a -dev
    eventually sh -c 'lictor members | grep alive && lictor catalog services | grep -x consul'
    ;;
init | host | admin)
    datacenter cluster 10.0.0.1,10.0.0.2,10.0.0.3
    chmod 700 /var/lib/lictor
    start host-a -invitation="$invitation" -config-dir=/etc/lictor.d -data-dir=/var/lib/lictor
    (. cluster/admin.env && eventually settled 127.0.0.1 host-a)
    eventually prints '^10\.' dig +short @127.0.0.1 -p 8600 host-a.node.consul
    for number in 1 2 3; do eventually on 10.0.0.$number lictor ready; done
    eventually sh -c 'test "$(dig +short @127.0.0.1 -p 8600 consul.service.consul | wc -l)" = 3'
    case $kind in
    init) guard_admin_token ;;
    host)
        use_temporary_token
        eventually lictor acl token read -self -stale
        ;;
    admin) . cluster/admin.env ;;
    esac
    ;;
none | '') ;;
*) echo "unknown kind of page: $kind" && exit 1 ;;
esac
[ "$kind" != agent ] || eventually settled 127.0.0.1 host-a
for step in "$given"/steps/*.sh; do
    [ -e "$step" ] || break
    number=${step##*/}
    printf '\036%s\n' "${number%.sh}"
    # shellcheck source=/dev/null
    source "$step"
    # After every step, because a later one may remove the token again, as a deregistration does.
    check_guarded_tokens
done
