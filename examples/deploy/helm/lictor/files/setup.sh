# Writes the Secrets of all other pods. It renews the certificate, and keeps credentials that are still valid.
set -euf -o pipefail
CERTIFICATE_DAYS=1825
# A node may be added at any time, so the invitation has the longest lifetime, and gets a successor after half of it.
INVITATION_HOURS=8760

fail() { echo "$1" >&2 && exit 1; }

# field NAME: prints a text of the indented JSON on standard input.
field() { sed -n "s/^ *\"$1\": \"\(.*\)\".*/\1/p"; }

# store COMPONENT: writes the directory of that name into its Secret.
store() { lictor kubernetes secret -update -from="$1" "$NAME-$1"; }

# record KEY VALUE: in the ConfigMap, which ends with the release.
record() {
    directory=$(mktemp -d)
    printf %s "$2" >"$directory/$1"
    lictor kubernetes config-map -update -from="$directory" "$NAME-setup"
}

# step FUNCTION: its failure fails the Job at the end, so that a wrong value delays no renewal.
step() {
    # As the condition of an `if`, a function would continue after a failed command.
    set +e
    (set -e && "$1")
    [ $? = 0 ] || failed="$failed $1"
    set -e
}

# Whether another release has created the Secret with the keys. That of 0.4.0 names it only in retry_join.
is_copy() {
    owner=${OWNER:-$(echo "$SERVER_SECRETS" | sed -n 's|^retry_join *= \["\([^.]*\)-server\.\([^.]*\)\.svc\..*|\2/\1|p')}
    [ -n "$owner" ] && [ "$owner" != "$NAMESPACE/$NAME" ]
}

set_up_servers() {
    secrets=server/secrets-$NAMESPACE.hcl
    printf %s "$SERVER_SECRETS" | grep -v '^retry_join ' >"$secrets"
    if is_copy; then
        # With the same key, the original would take a new pod at a former address of its server for that server.
        echo "The Secret $NAME-admin belongs to the release $owner, so this copy gets another gossip key"
        key=$(echo "$CA_KEY $NAMESPACE/$NAME" | sha256sum | head -c 32 | base64)
        sed -i "s|^encrypt *=.*|encrypt = \"$key\"|" "$secrets"
    fi
    grep -q "^datacenter *= \"$DATACENTER\"" "$secrets" ||
        fail "server.datacenter cannot change to $DATACENTER: use that of server.hcl in the Secret $NAME-admin"

    lictor tls cert create -server -dc="$DATACENTER" -days=$CERTIFICATE_DAYS -ca=ca.pem -key=ca-key.pem \
        $(printf ' -additional-dnsname=%s' $CERTIFICATE_NAMES) >/dev/null
    mv "$DATACENTER-server-consul-0.pem" server/server.pem
    mv "$DATACENTER-server-consul-0-key.pem" server/server-key.pem
    cp ca.pem server/
    printf %s "$CONSUL_HTTP_TOKEN" >server/token
    store server
}

check_server_config() {
    printf 'bind_addr = "%s"\nbootstrap_expect = %s\n' "$POD_IP" "$REPLICAS" >flags.hcl
    lictor validate -settings-only -quiet -data-dir=/tmp/data /etc/lictor/chart server /etc/lictor/config flags.hcl ||
        fail "Correct server.config or the Secret of server.configSecret"
}

wait_for_servers() {
    for _ in $(seq 120); do
        lictor ready -wait=15s && return
        [ -z "$failed" ] || exit 1
        echo "No server is ready. For the reason, run: kubectl exec $NAME-server-0 -- lictor ready"
        lictor kubernetes unblock "$NAME-server" || true
    done
    exit 1
}

# put_policy COMPONENT RULES
put_policy() {
    action=create
    if lictor acl policy read -name="$NAME-$1" >/dev/null 2>&1; then action=update; fi
    lictor acl policy $action -name="$NAME-$1" -rules="$2" >/dev/null
}

# is_token SECRET
is_token() {
    [ -n "$1" ] || return 1
    answer=$(CONSUL_HTTP_TOKEN=$1 lictor acl token read -self 2>&1) && return
    case $answer in
    *"not found"*) return 1 ;;
    *) fail "$answer" ;;
    esac
}

# store_token COMPONENT PRESENT-SECRET
store_token() {
    token=$2
    if ! is_token "$token"; then
        token=$(lictor acl token create -description="$NAME-$1" -policy-name="$NAME-$1" -format=json | field SecretID)
    fi
    printf %s "$token" >"$1/token"
    cp ca.pem "$1/"
    store "$1"
}

set_up_metrics() {
    put_policy metrics 'agent_prefix "" { policy = "read" }'
    store_token metrics "${METRICS_TOKEN:-}"
}

# Prints the earlier values of sync.cluster. The policy keeps their rules until their instances are gone.
former_syncs() {
    # sync.furtherRules follows the rule for services, and may name other clusters.
    { lictor acl policy read -name="$NAME-sync" 2>&1 || true; } | sed '/^service_prefix /,$d' |
        sed -n 's/^# What `lictor kubernetes sync -cluster=\([a-z0-9-]*\)` needs: .*/\1/p' | sed "/^$SYNC_CLUSTER\$/d"
}

# sync_policy FORMER-CLUSTER...
sync_policy() {
    for cluster; do echo "$SYNC_RULES" | sed -n "s/CLUSTER/$cluster/gp"; done
    echo "$SYNC_RULES" | sed "s/CLUSTER/$SYNC_CLUSTER/g"
    echo "$FURTHER_RULES"
}

set_up_sync() {
    put_policy sync "$(sync_policy $(former_syncs))" || fail "Check sync.furtherRules: the sync keeps its former policy"
    store_token sync "${SYNC_TOKEN:-}"
}

# retry SECONDS COMMAND...: prints only the last error.
retry() {
    deadline=$(($(date +%s) + $1))
    shift
    while [ "$(date +%s)" -lt $deadline ]; do
        "$@" 2>/dev/null && return
        sleep 1
    done
    "$@"
}

has_synced() { lictor kv get -detailed "lictor/kubernetes/$SYNC_CLUSTER/lock" | grep '^Session  *[0-9a-f]' >/dev/null; }

remove_former_syncs() {
    former=$(former_syncs)
    [ -n "$former" ] || return 0
    retry 600 has_synced || fail "The sync of $SYNC_CLUSTER has not started, so the instances of $former stay"
    for cluster in $former; do
        # A sync that keeps running belongs to another installation now.
        retry 90 lictor kubernetes purge -cluster="$cluster" || return 0
    done
    put_policy sync "$(sync_policy)"
}

set_up_sidecars() {
    lictor invite -list -format=json | field ID >valid
    if grep -qx "${INVITATION_ID:-none}" valid && [ "$(date +%s)" -lt "${INVITATION_RENEWAL:-0}" ]; then return; fi

    lictor invite -ttl=${INVITATION_HOURS}h -description="$NAME-sidecar" -format=json >invitation
    printf %s "$(field ID <invitation)" >sidecar/id
    printf %s $(($(date +%s) + INVITATION_HOURS * 3600 / 2)) >sidecar/renew-after
    printf 'auto_config { invitation = "%s" }\n' "$(field Invitation <invitation)" >sidecar/join.hcl
    store sidecar
}

# Three servers of formerly five tolerate no failure until the other two are removed, and the leader would wait ten minutes.
remove_surplus_servers() {
    lictor operator raft list-peers | sed -n "s/^$NAME-server-\([0-9]*\) .*/\1/p" >numbers
    for number in $(cat numbers); do
        [ "$number" -ge "$REPLICAS" ] || continue
        # A server that keeps running, as after `kubectl scale`, stays.
        for _ in $(seq 60); do
            lictor members >members
            if grep -qE "^$NAME-server-$number .* (failed|left) " members; then
                lictor force-leave "$NAME-server-$number"
                break
            fi
            sleep 1
        done
    done
}

cd /tmp
mkdir server sync sidecar metrics
printf %s "$CA" >ca.pem
printf %s "$CA_KEY" >ca-key.pem
export CONSUL_CACERT=/tmp/ca.pem
failed=

set_up_servers
step check_server_config
wait_for_servers
cluster_id=$(lictor operator cluster-id)
record cluster-id "$cluster_id"

[ "$SIDECARS" = false ] || step set_up_sidecars
[ "$METRICS" = false ] || step set_up_metrics
[ -z "${SYNC_CLUSTER:-}" ] || step set_up_sync
[ -z "$failed" ] || fail "These steps have failed:$failed"

# The sync's new pods wait for this key, and `helm --wait` for them.
record "$JOB" succeeded
remove_surplus_servers
[ "${SYNC_REPLICAS:-0}" = 0 ] || remove_former_syncs
