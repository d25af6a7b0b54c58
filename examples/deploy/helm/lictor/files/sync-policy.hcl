# What `lictor kubernetes sync -cluster=CLUSTER` needs: its node, its services, and its lock.
node "k8s-sync-CLUSTER" { policy = "write" }
service_prefix "" { policy = "write" }
session "k8s-sync-CLUSTER" { policy = "write" }
key_prefix "lictor/kubernetes/CLUSTER/" { policy = "write" }
