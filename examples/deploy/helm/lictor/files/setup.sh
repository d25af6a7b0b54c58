# Writes the Secrets of the servers, the sync and the sidecars. It renews the certificate, and keeps credentials that are still valid.
set -eu -o pipefail
CERTIFICATE_DAYS=1825
# A node may be added at any time, so the invitation has the longest lifetime, and gets a successor after half of it.
INVITATION_HOURS=8760

fail() { echo "$1" >&2 && exit 1; }

# field NAME: prints a text of the indented JSON on standard input.
field() { sed -n "s/^ *\"$1\": \"\(.*\)\".*/\1/p"; }

# store COMPONENT: replaces its Secret with the directory of that name.
store() { lictor kubernetes secret -replace -from="$1" "$NAME-$1"; }

set_up_servers() {
    printf %s "$SERVER_SETTINGS" >server/server.hcl
    grep -q "^datacenter *= \"$DATACENTER\"" server/server.hcl ||
        fail "server.datacenter cannot change to $DATACENTER: use that of server.hcl in the Secret $NAME-admin"

    lictor tls cert create -server -dc="$DATACENTER" -days=$CERTIFICATE_DAYS -ca=ca.pem -key=ca-key.pem \
        $(printf ' -additional-dnsname=%s' $CERTIFICATE_NAMES) >/dev/null
    mv ./*-server-consul-0.pem server/server.pem
    mv ./*-server-consul-0-key.pem server/server-key.pem
    cp ca.pem server/
    printf %s "$CONSUL_HTTP_TOKEN" >server/token
    store server
}

has_sync_token() {
    [ -n "${SYNC_TOKEN:-}" ] || return 1
    answer=$(CONSUL_HTTP_TOKEN=$SYNC_TOKEN lictor acl token read -self 2>&1) && return
    case $answer in
    *"not found"*) return 1 ;;
    *) fail "$answer" ;;
    esac
}

set_up_sync() {
    action=create
    if lictor acl policy read -name="$NAME-sync" >/dev/null 2>&1; then action=update; fi
    lictor acl policy $action -name="$NAME-sync" -rules="$SYNC_POLICY" >/dev/null

    if ! has_sync_token; then
        SYNC_TOKEN=$(lictor acl token create -description="$NAME-sync" -policy-name="$NAME-sync" -format=json | field SecretID)
    fi
    printf %s "$SYNC_TOKEN" >sync/token
    cp ca.pem sync/
    store sync
}

set_up_sidecars() {
    lictor invite -list -format=json | field ID >valid
    if grep -qx "${INVITATION_ID:-none}" valid && [ "$(date +%s)" -lt "${INVITATION_RENEWAL:-0}" ]; then return; fi

    lictor invite -ttl=${INVITATION_HOURS}h -description="$NAME-sidecar" -format=json >invitation
    printf %s "$(field ID <invitation)" >sidecar/id
    printf %s $(($(date +%s) + INVITATION_HOURS * 3600 / 2)) >sidecar/renew-after
    printf 'auto_config { invitation = "%s" }\nretry_join = ["%s"]\n' "$(field Invitation <invitation)" "$SERVERS" >sidecar/join.hcl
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
mkdir server sync sidecar
printf %s "$CA" >ca.pem
printf %s "$CA_KEY" >ca-key.pem
export CONSUL_CACERT=/tmp/ca.pem

set_up_servers
lictor ready -wait=30m
[ -z "${SYNC_POLICY:-}" ] || set_up_sync
[ "$SIDECARS" = false ] || set_up_sidecars
remove_surplus_servers
