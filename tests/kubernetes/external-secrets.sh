# Creates the Secrets for external servers, with the commands of the manual.
. cluster/admin.env
sed s/CLUSTER/east/ chart/files/sync-policy.hcl | lictor acl policy create -name=sync-east -rules=-
lictor acl token create -policy-name=sync-east -format=json | jq -r .SecretID >token
echo "auto_config { invitation = \"$(lictor invite -ttl=8760h)\" }" >join.hcl
kubectl -n lictor create secret generic lictor-sync --from-file=token --from-file=ca.pem="$CONSUL_CACERT"
kubectl -n lictor create secret generic lictor-sidecar --from-file=join.hcl
