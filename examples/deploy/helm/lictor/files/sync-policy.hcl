# What `lictor kubernetes sync -cluster=CLUSTER` needs: its node, its services, its lock, and to see who else has a service.
node "k8s-sync-CLUSTER" { policy = "write" }
node_prefix "" { policy = "read" }
service_prefix "" { policy = "write" }
session "k8s-sync-CLUSTER" { policy = "write" }
key_prefix "lictor/kubernetes/CLUSTER/" { policy = "write" }
