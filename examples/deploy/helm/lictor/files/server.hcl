# What `lictor init` gives a server, except for its secrets and addresses. The Secret and `server.config` are read later, and take precedence.
server      = true
client_addr = "127.0.0.1"
ports       { https = 8501 }
ui_config   { enabled = true }
auto_config { allow_invitations = true }

# A StatefulSet forgets no server, and `kubectl exec` cannot remove a file from a pod that refuses to start.
server_rejoin_age_max = "0s"

tls {
  defaults {
    ca_file   = "/etc/lictor/secret/ca.pem"
    cert_file = "/etc/lictor/secret/server.pem"
    key_file  = "/etc/lictor/secret/server-key.pem"
  }
  internal_rpc {
    verify_incoming        = true
    verify_outgoing        = true
    verify_server_hostname = true
  }
}

acl {
  enabled         = true
  default_policy  = "deny"
  keep_on_restore = ["NAME-sync", "NAME-metrics"]
}

backup {
  interval = "1h"
  retain   = 48
}
