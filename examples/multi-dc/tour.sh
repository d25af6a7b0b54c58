#!/usr/bin/env bash
# Demonstrates the two datacenters of compose.yaml: lookups within and across datacenters, `doctor` and `why`, and the
# loss of a leader, of a datacenter and of all servers. Exits with 0 if every step succeeds, and leaves all containers running.
#
# Needs curl and dig. It also runs on macOS, so it uses only bash 3.2 and the options that BSD's tools have.
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly HTTP=127.0.0.1:8501 OTHER_HTTP=127.0.0.1:8511 DNS_PORT=8601
readonly LIMIT=${TOUR_LIMIT:-60} # time limit for each condition, in seconds
readonly BOTH_INSTANCES="10.81.1.21 10.81.1.22 "
step=0
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

if docker compose version >/dev/null 2>&1; then compose=(docker compose); else compose=(docker-compose); fi

step() { step=$((step + 1)); printf '\n%2d  %s\n' $step "$1"; }
seen() { printf '    ✓ %s\n' "$1"; }
failed() { printf '    ✗ %s\n' "$1" >&2; exit 1; }

# timed COMMAND...: runs the command, and sets `took` to its duration in milliseconds.
timed() {
    local TIMEFORMAT=%3R
    { time "$@" 2>&3; } 3>&2 2>"$scratch/time"
    took=$((10#$(tr -d '.,' <"$scratch/time")))
}

# until_true WHAT COMMAND...: waits until the command succeeds.
until_true() {
    local what=$1 end=$((SECONDS + LIMIT))
    shift
    until "$@" >/dev/null 2>&1; do
        if [ $SECONDS -ge $end ]; then
            [ "$1" != reports ] || show_report >&2
            failed "not within $LIMIT s: $what"
        fi
        sleep 0.2
    done
}

get() { curl -sS --fail --max-time 10 "http://$1$2"; }
answer() { dig +short +time=5 +tries=1 @127.0.0.1 -p $DNS_PORT "$@" | sort | tr '\n' ' '; }
status() { curl -s -o /dev/null --max-time 10 -w '%{http_code}' "http://$HTTP$1" || true; }
resolves() { [ "$(answer "$1")" = "$2" ]; }
container() { "${compose[@]}" ps -q "$1"; }
passing() { [ "$(get "$1" "/v1/health/service/hello?passing&stale${3:-}" | grep -o '"Service":"hello"' | grep -c .)" = "$2" ]; }
members() { [ "$("${compose[@]}" exec -T "$1" /lictor members ${3:-} | grep -c alive)" = "$2" ]; }
call() { { echo tour >&3 && read -r -t 5 line <&3 && echo "$line"; } 3<>/dev/tcp/127.0.0.1/8581; }
write_key() { get "$HTTP" "/v1/status/leader" | grep -q : && curl -sS --fail --max-time 2 -X PUT -d "$1" "http://$HTTP/v1/kv/tour"; }

# reports PATTERN ARGUMENT...: runs `lictor` at dc1-sidecar-1, and succeeds if its report matches. Keeps the report for `show_report`.
reports() {
    local pattern=$1
    shift
    echo "\$ docker compose exec dc1-sidecar-1 lictor $*" >"$scratch/report"
    # The exit code is not 0 if there are findings.
    docker exec "$sidecar" lictor "$@" >>"$scratch/report" 2>&1 || true
    grep -q "$pattern" "$scratch/report"
}
show_report() { sed 's/^./      &/' "$scratch/report"; }

# fails_at_once WHAT PATH: requests the path, and sets `code` and `took`. Ends the tour unless a 5xx arrives within 2 s.
fails_at_once() {
    timed status "$2" >"$scratch/code"
    code=$(cat "$scratch/code")
    case $code in 5*) ;; *) failed "$1 returned $code" ;; esac
    [ "$took" -lt 2000 ] || failed "$1 took $took ms"
}

step "Both datacenters are running"
until_true "5 members of dc1 are alive" members dc1-server-1 5
until_true "4 members of dc2 are alive" members dc2-server-1 4
until_true "6 servers are in the WAN pool" members dc1-server-2 6 -wan
until_true "both sidecars of dc1 have passing instances" passing $HTTP 2
until_true "the sidecar of dc2 has a passing instance" passing $OTHER_HTTP 1
seen "dc1: 3 servers, 2 sidecars; dc2: 3 servers, 1 sidecar; datacenters: $(get $HTTP /v1/catalog/datacenters)"
[ "$(status /ui/)" = 200 ] || failed "the web UI: status $(status /ui/)"
seen "the web UI is at http://$HTTP/ui/"
sidecar=$(container dc1-sidecar-1)

step "A sidecar looks up a service in its own datacenter"
resolves hello.service.consul "$BOTH_INSTANCES" || failed "DNS: $(answer hello.service.consul)"
seen "hello.service.consul resolves to $(answer hello.service.consul)"
until_true "the caller has found both instances" sh -c "${compose[*]} logs dc1-caller | grep -q 10.81.1.22"
seen "an application on the host of dc1-sidecar-2 calls both instances"

step "A sidecar forwards a port to the service"
calls=$({ call; call; } | sort | tr '\n' ' ') || failed "the forwarded port does not answer"
case $calls in *dc1-hello-1*dc1-hello-2*) ;; *) failed "two connections got: $calls" ;; esac
seen "two connections to 127.0.0.1:8581 reach both instances: $calls"

step "A sidecar looks up a service in the other datacenter"
until_true "DNS returns the instance in dc2" resolves hello.service.dc2.consul "10.81.2.21 "
seen "hello.service.dc2.consul resolves to $(answer hello.service.dc2.consul)"
until_true "HTTP returns the instance in dc2" passing $HTTP 1 '&dc=dc2'
seen "/v1/health/service/hello?dc=dc2 returns it, too"
# The lookups above need no leader, but a write does.
until_true "dc2 accepts a write through dc1" curl -sS --fail --max-time 10 -X PUT -d 'from dc1' "http://$HTTP/v1/kv/greeting?dc=dc2"
[ "$(get $OTHER_HTTP '/v1/kv/greeting?raw')" = "from dc1" ] || failed "the key did not arrive in dc2"
seen "a key written to dc2 through dc1 is stored there"
if curl -s -o /dev/null --max-time 10 "http://$HTTP/v1/status/leader?dc=nowhere"; then
    [ "$(status '/v1/catalog/nodes?dc=nowhere')" = 500 ] || failed "unknown datacenter: status $(status '/v1/catalog/nodes?dc=nowhere')"
    seen "unknown datacenter: $(curl -s "http://$HTTP/v1/catalog/nodes?dc=nowhere")"
fi
connects() { docker exec "$sidecar" nc -w 1 "$1" 8300 -e true >/dev/null 2>&1; }
connects 10.81.1.11 || failed "a sidecar cannot connect to a server of its own datacenter"
if connects 10.81.2.11; then
    failed "a sidecar can connect to a server of the other datacenter directly"
fi
seen "the sidecar reaches dc2 only through its servers"

step "doctor examines dc1"
until_true "doctor has examined all agents, and finds no error" reports 'Examined 5 of 5 agents in dc1: [0-9]* warnings' doctor
show_report
seen "the two warnings about ports are expected: this demo has no secrets, and publishes neither port"
seen "for real hosts, \`lictor init\` creates the gossip key and the certificates"

step "The leader of dc1 is killed"
leader=$(get $HTTP /v1/status/leader | grep -o '1[0-9]:8300' | cut -c2)
lookups=$scratch/lookups
touch "$lookups"
while [ -e "$lookups" ]; do
    resolves hello.service.consul "$BOTH_INSTANCES" && echo right || echo wrong
done >>"$lookups" &
"${compose[@]}" kill dc1-server-"$leader" >/dev/null 2>&1
timed until_true "writes succeed again" write_key "without $leader"
right=$(grep -c right "$lookups") wrong=$(grep -c wrong "$lookups" || true)
rm "$lookups"
[ "$wrong" = 0 ] || failed "$wrong of $((right + wrong)) lookups failed"
seen "dc1-server-$leader is down; writes succeed again after $took ms; none of $right lookups failed"
"${compose[@]}" start dc1-server-"$leader" >/dev/null 2>&1
until_true "dc1-server-$leader is back" members dc1-server-"$leader" 5
seen "dc1-server-$leader is back"

step "The link between the datacenters is cut"
link=$(docker inspect -f '{{range $name, $_ := .NetworkSettings.Networks}}{{println $name}}{{end}}' "$(container dc2-server-1)" | grep 'wan$')
for server in 1 2 3; do docker network disconnect "$link" "$(container dc2-server-$server)"; done
fails_at_once "the request across the cut link" '/v1/kv/greeting?dc=dc2'
seen "a request across it returns $code after $took ms"
write_key 'the link is cut' >/dev/null || failed "dc1 cannot write"
curl -sS --fail --max-time 2 -X PUT -d 'on its own' "http://$OTHER_HTTP/v1/kv/greeting" >/dev/null || failed "dc2 cannot write"
seen "each datacenter still reads and writes"
for server in 1 2 3; do docker network connect --ip 10.81.0.2$server "$link" "$(container dc2-server-$server)"; done
until_true "the link works again" sh -c "curl -s --fail --max-time 2 'http://$HTTP/v1/kv/greeting?dc=dc2&raw' | grep -q 'on its own'"
seen "after the repair, requests succeed again: greeting is \"$(get $HTTP '/v1/kv/greeting?dc=dc2&raw')\""

step "All servers of dc2 are killed"
"${compose[@]}" kill dc2-server-1 dc2-server-2 dc2-server-3 >/dev/null 2>&1
fails_at_once "the request to the lost dc2" '/v1/catalog/nodes?dc=dc2'
seen "a request to dc2 returns $code after $took ms: $(curl -s --max-time 10 "http://$HTTP/v1/catalog/nodes?dc=dc2")"
resolves hello.service.consul "$BOTH_INSTANCES" || failed "dc1 is affected: $(answer hello.service.consul)"
write_key 'dc2 is lost' >/dev/null || failed "dc1 is affected: it cannot write"
seen "dc1 reads and writes as before"
resolves hello.service.dc2.consul "10.81.2.21 " || failed "the copy of dc2:hello is gone: $(answer hello.service.dc2.consul)"
seen "services with a copy in dc1 are still found: hello.service.dc2.consul resolves to $(answer hello.service.dc2.consul)"
passing $OTHER_HTTP 1 || failed "the sidecar of dc2 does not answer without servers"
seen "the sidecar of dc2 answers its applications without any server"

step "The servers of dc1 are killed too, and then an application stops"
"${compose[@]}" kill dc1-server-1 dc1-server-2 dc1-server-3 >/dev/null 2>&1
resolves hello.service.consul "$BOTH_INSTANCES" || failed "DNS without servers: $(answer hello.service.consul)"
seen "no server runs, and hello.service.consul still resolves to $(answer hello.service.consul)"
"${compose[@]}" stop dc1-hello-2 >/dev/null 2>&1
timed until_true "dc1-hello-2 has left the lookups" resolves hello.service.consul "10.81.1.21 "
seen "dc1-hello-2 stops; after $took ms, the other host knows it by gossip, and resolves the name to $(answer hello.service.consul)"

step "why explains that answer"
until_true "why names the stopped instance" reports 'NOT SERVED.* on dc1-sidecar-2' why hello
show_report
seen "it names the instance that is left out, and the reason"

step "Everything is started again"
"${compose[@]}" start dc{1,2}-server-{1,2,3} dc1-hello-2 >/dev/null 2>&1
until_true "dc1-hello-2 is back in the lookups" resolves hello.service.consul "$BOTH_INSTANCES"
seen "hello.service.consul resolves to $(answer hello.service.consul)"
until_true "dc1 writes again" write_key 'all are back'
until_true "dc2 responds again" sh -c "curl -s --fail --max-time 2 'http://$HTTP/v1/kv/greeting?dc=dc2&raw' | grep -q 'on its own'"
seen "both datacenters respond again, with all their data: greeting is \"$(get $HTTP '/v1/kv/greeting?dc=dc2&raw')\""

printf '\nAll %d steps passed in %d s.\n' $step $SECONDS
