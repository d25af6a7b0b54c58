# Stores the result of `lictor init` in one Secret, once. All other Secrets are derived from it, so an interrupted Job can start again.
set -eu
[ -z "${CA:-}" ] || exit 0
if [ -n "${SERVERS_CA:-}" ]; then
    echo "The Secret $NAME-admin is missing, but $NAME-server exists: restore it. A new CA would lock all hosts out." >&2
    exit 1
fi

cd /tmp
lictor init -servers="$SERVERS" -datacenter="$DATACENTER" -out=cluster >log 2>&1 || { cat log >&2 && exit 1; }
. cluster/admin.env

mkdir admin
printf %s "$CONSUL_HTTP_TOKEN" >admin/token
cp cluster/consul-agent-ca.pem admin/ca.pem
cp cluster/consul-agent-ca-key.pem admin/ca-key.pem
# All servers share the file, and get these two settings from the chart.
grep -vE '^(node_name|bootstrap_expect|# Server|# Start) ' "cluster/$SERVERS/server.hcl" >admin/server.hcl
lictor kubernetes secret -from=admin "$NAME-admin"
