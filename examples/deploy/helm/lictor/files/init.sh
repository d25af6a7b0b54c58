# Stores the secrets of `lictor init` in one Secret, once. All other Secrets are derived from it, so an interrupted Job can start again.
# It has no address: a copy in another namespace must not lead to these servers.
set -eu
[ -z "${CA:-}" ] || exit 0
if [ -n "${SERVERS_CA:-}" ]; then
    echo "The Secret $NAME-admin is missing, but $NAME-server exists: restore it. A new CA would lock all hosts out." >&2
    exit 1
fi

cd /tmp
lictor init -servers=server -datacenter="$DATACENTER" -out=cluster >log 2>&1 || { cat log >&2 && exit 1; }
. cluster/admin.env

mkdir admin
printf %s "$CONSUL_HTTP_TOKEN" >admin/token
printf %s "$NAMESPACE/$NAME" >admin/owner
cp cluster/consul-agent-ca.pem admin/ca.pem
cp cluster/consul-agent-ca-key.pem admin/ca-key.pem
# The datacenter is as permanent as the keys.
cat >admin/server.hcl <<END
$(grep -E '^(datacenter|encrypt) ' cluster/server/server.hcl)
acl {
  tokens {
$(grep -E '^ *initial_(management|dns) ' cluster/server/server.hcl)
  }
}
END
lictor kubernetes secret -from=admin "$NAME-admin"
