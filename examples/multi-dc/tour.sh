#!/usr/bin/env bash
# Demonstrates the two datacenters of compose.yaml: lookups within and across datacenters, and the loss of a leader and
# of a datacenter. Needs curl and dig. Exits with 0 if every step succeeds, and leaves all containers running.
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly HTTP=127.0.0.1:8501 OTHER_HTTP=127.0.0.1:8511 DNS_PORT=8601
readonly LIMIT=${TOUR_LIMIT:-60} # time limit for each condition, in seconds
step=0

if docker compose version >/dev/null 2>&1; then compose=(docker compose); else compose=(docker-compose); fi

step() { step=$((step + 1)); printf '\n%2d  %s\n' $step "$1"; }
seen() { printf '    ✓ %s\n' "$1"; }
failed() { printf '    ✗ %s\n' "$1" >&2; exit 1; }
milliseconds() { date +%s%3N; }

# until_true WHAT COMMAND...: waits until the command succeeds.
until_true() {
    local what=$1 end=$((SECONDS + LIMIT))
    shift
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || failed "not within $LIMIT s: $what"
        sleep 0.2
    done
}

get() { curl -sS --fail --max-time 10 "http://$1$2"; }
answer() { dig +short +time=5 +tries=1 @127.0.0.1 -p $DNS_PORT "$@" | sort | tr '\n' ' '; }
status() { curl -s -o /dev/null --max-time 10 -w '%{http_code}' "http://$HTTP$1" || true; }
container() { "${compose[@]}" ps -q "$1"; }
passing() { [ "$(get "$1" "/v1/health/service/hello?passing&stale${3:-}" | grep -o '"Service":"hello"' | wc -l)" = "$2" ]; }
members() { [ "$("${compose[@]}" exec -T "$1" /lictor members ${3:-} | grep -c alive)" = "$2" ]; }
call() { timeout 5 bash -c 'exec 3<>/dev/tcp/127.0.0.1/8581 && echo tour >&3 && head -n1 <&3'; }
write_key() { get "$HTTP" "/v1/status/leader" | grep -q : && curl -sS --fail --max-time 2 -X PUT -d "$1" "http://$HTTP/v1/kv/tour"; }

step "Both datacenters are running"
until_true "5 members of dc1 are alive" members dc1-server-1 5
until_true "4 members of dc2 are alive" members dc2-server-1 4
until_true "6 servers are in the WAN pool" members dc1-server-2 6 -wan
until_true "both sidecars of dc1 have passing instances" passing $HTTP 2
until_true "the sidecar of dc2 has a passing instance" passing $OTHER_HTTP 1
seen "dc1: 3 servers, 2 sidecars; dc2: 3 servers, 1 sidecar; datacenters: $(get $HTTP /v1/catalog/datacenters)"
[ "$(status /ui/)" = 200 ] || failed "the web UI: status $(status /ui/)"
seen "the web UI is at http://$HTTP/ui/"

step "A sidecar looks up a service in its own datacenter"
[ "$(answer hello.service.consul)" = "10.81.1.21 10.81.1.22 " ] || failed "DNS: $(answer hello.service.consul)"
seen "hello.service.consul resolves to $(answer hello.service.consul)"
until_true "the caller has found both instances" sh -c "${compose[*]} logs dc1-caller | grep -q 10.81.1.22"
seen "an application on the host of dc1-sidecar-2 calls both instances"

step "A sidecar forwards a port to the service"
calls=$({ call; call; } | sort | tr '\n' ' ') || failed "the forwarded port does not answer"
case $calls in *dc1-hello-1*dc1-hello-2*) ;; *) failed "two connections got: $calls" ;; esac
seen "two connections to 127.0.0.1:8581 reach both instances: $calls"

step "A sidecar looks up a service in the other datacenter"
until_true "DNS returns the instance in dc2" sh -c "[ \"\$(dig +short +time=5 +tries=1 @127.0.0.1 -p $DNS_PORT hello.service.dc2.consul)\" = 10.81.2.21 ]"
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
if "${compose[@]}" exec -T dc1-sidecar-1 /lictor members -http-addr=http://10.81.2.11:8500 >/dev/null 2>&1; then
    failed "a sidecar can connect to a server of the other datacenter directly"
fi
seen "the sidecar reaches dc2 only through its servers"

step "The leader of dc1 is killed"
leader=$(get $HTTP /v1/status/leader | grep -o '1[0-9]:8300' | cut -c2)
lookups=$(mktemp)
trap 'rm -f "$lookups"' EXIT
while [ -e "$lookups" ]; do
    [ "$(answer hello.service.consul)" = "10.81.1.21 10.81.1.22 " ] && echo right || echo wrong
done >>"$lookups" &
"${compose[@]}" kill dc1-server-"$leader" >/dev/null 2>&1
before=$(milliseconds)
until_true "writes succeed again" write_key "without $leader"
took=$(($(milliseconds) - before))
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
before=$(milliseconds)
code=$(status '/v1/kv/greeting?dc=dc2')
took=$(($(milliseconds) - before))
case $code in 5*) ;; *) failed "the request across the cut link returned $code" ;; esac
[ $took -lt 2000 ] || failed "the request across the cut link took $took ms"
seen "a request across it returns $code after $took ms"
write_key 'the link is cut' >/dev/null || failed "dc1 cannot write"
curl -sS --fail --max-time 2 -X PUT -d 'on its own' "http://$OTHER_HTTP/v1/kv/greeting" >/dev/null || failed "dc2 cannot write"
seen "each datacenter still reads and writes"
for server in 1 2 3; do docker network connect --ip 10.81.0.2$server "$link" "$(container dc2-server-$server)"; done
until_true "the link works again" sh -c "curl -s --fail --max-time 2 'http://$HTTP/v1/kv/greeting?dc=dc2&raw' | grep -q 'on its own'"
seen "after the repair, requests succeed again: greeting is \"$(get $HTTP '/v1/kv/greeting?dc=dc2&raw')\""

step "All servers of dc2 are killed"
"${compose[@]}" kill dc2-server-1 dc2-server-2 dc2-server-3 >/dev/null 2>&1
before=$(milliseconds)
code=$(status '/v1/catalog/nodes?dc=dc2')
took=$(($(milliseconds) - before))
case $code in 5*) ;; *) failed "the request to the lost dc2 returned $code" ;; esac
[ $took -lt 2000 ] || failed "the request to the lost dc2 took $took ms"
seen "a request to dc2 returns $code after $took ms: $(curl -s --max-time 10 "http://$HTTP/v1/catalog/nodes?dc=dc2")"
[ "$(answer hello.service.consul)" = "10.81.1.21 10.81.1.22 " ] || failed "dc1 is affected: $(answer hello.service.consul)"
write_key 'dc2 is lost' >/dev/null || failed "dc1 is affected: it cannot write"
seen "dc1 reads and writes as before"
[ "$(answer hello.service.dc2.consul)" = "10.81.2.21 " ] || failed "the copy of dc2:hello is gone: $(answer hello.service.dc2.consul)"
seen "services with a copy in dc1 are still found: hello.service.dc2.consul resolves to $(answer hello.service.dc2.consul)"
passing $OTHER_HTTP 1 || failed "the sidecar of dc2 does not answer without servers"
seen "the sidecar of dc2 answers its applications without any server"

step "dc2 is started again"
"${compose[@]}" start dc2-server-1 dc2-server-2 dc2-server-3 >/dev/null 2>&1
until_true "dc2 responds again" sh -c "curl -s --fail --max-time 2 'http://$HTTP/v1/kv/greeting?dc=dc2&raw' | grep -q 'on its own'"
seen "it responds again, with all its data: greeting is \"$(get $HTTP '/v1/kv/greeting?dc=dc2&raw')\""

printf '\nAll %d steps passed in %d s.\n' $step $SECONDS
