# Configuration of this host's agent, read by lictor.service. `lictor validate /etc/lictor.d`
# checks it, and `systemctl reload lictor` applies the settings that need no restart. Other
# *.hcl and *.json files in this directory are read too.
#
# By default this agent belongs to no cluster and cannot be reached from other hosts.

data_dir    = "/var/lib/lictor"
client_addr = "127.0.0.1"             # interface for clients: HTTP (8500), DNS (8600), and gRPC if ports.grpc is set
bind_addr   = "127.0.0.1"             # interface for other agents (8300 to 8302)

# datacenter = "dc1"

# Sidecar of a cluster: set bind_addr above to this host's address, and list the servers.
# retry_join = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]

# Server: the same, and the number of servers.
# server           = true
# bootstrap_expect = 3

# Required before other hosts can connect. /usr/share/doc/lictor/SECURITY.md explains each setting.
# encrypt = "..."                     # lictor keygen
# acl { enabled = true  default_policy = "deny" }
# tls {
#   defaults {
#     ca_file         = "/etc/lictor.d/ca.pem"
#     cert_file       = "/etc/lictor.d/node.pem"
#     key_file        = "/etc/lictor.d/node-key.pem"
#     verify_incoming = true
#     verify_outgoing = true
#   }
#   internal_rpc { verify_server_hostname = true }
# }
