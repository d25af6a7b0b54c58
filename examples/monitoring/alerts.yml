# Alerting rules for the labels that prometheus.yml sets: datacenter, instance (the node's name) and role (server or
# sidecar). docs/src/reference/alerts.md explains each alert; alerts_test.yml tests when it fires.
groups:
  - name: lictor-servers
    rules:
      - alert: LictorNotScraped
        expr: absent(up{job="lictor"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no Lictor targets."
          description: >-
            No other alert on Lictor can fire. Check the targets page of Prometheus, agents.yml and the service
            discovery.
          runbook: docs/src/reference/alerts.md#lictornotscraped

      - alert: LictorNoLeader
        expr: |
          max by (datacenter) (lictor_leader_known) == 0
          or sum by (datacenter) (up{job="lictor",role="server"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.datacenter }} has no leader."
          description: >-
            Writes fail; lookups continue from each agent's copy. Start servers that are down, and check that the
            servers reach each other on port 8300. If a majority is permanently lost, follow
            docs/src/operations/quorum-loss.md.
          runbook: docs/src/reference/alerts.md#lictornoleader

      - alert: LictorQuorumAtRisk
        expr: |
          sum by (datacenter) (up{job="lictor",role="server"})
            <= floor(count by (datacenter) (up{job="lictor",role="server"}) / 2) + 1
          and
          sum by (datacenter) (up{job="lictor",role="server"})
            < count by (datacenter) (up{job="lictor",role="server"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.datacenter }} has only {{ $value }} servers left and cannot lose another."
          description: >-
            The next failure stops all writes. Restore the failed server or add one. Restart no server until then.
          runbook: docs/src/reference/alerts.md#lictorquorumatrisk

      - alert: LictorServerDown
        expr: up{job="lictor",role="server"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Server {{ $labels.instance }} is down."
          description: >-
            Check its host, its process and its log, and run lictor operator raft list-peers on another server. Remove
            a permanently failed server with lictor operator raft remove-peer.
          runbook: docs/src/reference/alerts.md#lictorserverdown

      - alert: LictorServerWithoutLeader
        expr: |
          lictor_leader_known{role="server"} == 0
          unless on (datacenter) max by (datacenter) (lictor_leader_known) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Server {{ $labels.instance }} has no contact with the leader."
          description: >-
            Other servers have: this one is cut off from the majority. Check its network, port 8300 and its
            certificate (LictorTlsRefused).
          runbook: docs/src/reference/alerts.md#lictorserverwithoutleader

      - alert: LictorViewBehind
        expr: |
          lictor_view_index
            < on (datacenter) group_left () max by (datacenter) (lictor_view_index{role="server"} offset 2m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is more than two minutes behind the servers."
          description: >-
            It returns outdated data. Check its log and its CPU usage. If this persists, restart it; restart servers
            one at a time.
          runbook: docs/src/reference/alerts.md#lictorviewbehind

      - alert: LictorWritesFailing
        expr: |
          sum by (datacenter, instance) (rate(lictor_writes_total{outcome="failed"}[5m]))
            / sum by (datacenter, instance) (rate(lictor_writes_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the writes on {{ $labels.instance }} fail."
          description: >-
            If LictorNoLeader also fires, that is the cause. If only one agent is affected, check its connection to
            the servers (port 8300) and the permissions of the tokens; its log and its audit log name them.
          runbook: docs/src/reference/alerts.md#lictorwritesfailing

      - alert: LictorWritesSlow
        expr: histogram_quantile(0.99, sum by (datacenter, le) (rate(lictor_write_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1 of 100 writes in {{ $labels.datacenter }} takes {{ $value | humanizeDuration }} or longer."
          description: >-
            A write waits for the disks of a majority of servers. Check the servers' disk latency (fsync), their CPU
            usage and the network between them.
          runbook: docs/src/reference/alerts.md#lictorwritesslow

      - alert: LictorDiskFilling
        expr: lictor_raft_disk_free_bytes < clamp_max(lictor_raft_disk_size_bytes / 5, 5 * 2^30)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B free."
          description: >-
            Delete keys, lower history.max_bytes or backup.retain, or enlarge the disk.
          runbook: docs/src/reference/alerts.md#lictordiskfilling

      - alert: LictorDiskFull
        expr: lictor_raft_disk_free_bytes < clamp_max(lictor_raft_disk_size_bytes / 20, 64 * 2^20)
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B free."
          description: >-
            As the leader, this server refuses to write keys. It stops if nothing is left. Delete keys, or free some
            space.
          runbook: docs/src/reference/alerts.md#lictordiskfull

      - alert: LictorOldDatabaseReader
        expr: lictor_raft_oldest_reader_seconds > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has read an old version of its database for {{ $value | humanizeDuration }}."
          description: >-
            Until that ends, state.redb grows with every write. End slow downloads of snapshots, or restart the server.
          runbook: docs/src/reference/alerts.md#lictorolddatabasereader

      - alert: LictorReadsSlow
        expr: histogram_quantile(0.99, sum by (datacenter, le) (rate(lictor_barrier_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1 of 100 consistent reads in {{ $labels.datacenter }} takes {{ $value | humanizeDuration }} or longer."
          description: >-
            Reads that are neither stale nor cached wait for the leader's index. Check the leader's CPU usage and the
            network to it.
          runbook: docs/src/reference/alerts.md#lictorreadsslow

      - alert: LictorDatacenterUnreachable
        expr: max by (datacenter) (lictor_unreachable_datacenters) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Servers of {{ $labels.datacenter }} cannot reach {{ $value }} other datacenters."
          description: >-
            Requests to these datacenters fail immediately or are answered from copies. The servers' logs name the
            datacenters. Check lictor members -wan, and ports 8300 and 8302 between the servers.
          runbook: docs/src/reference/alerts.md#lictordatacenterunreachable

      - alert: LictorBackupOld
        expr: |
          time() - max by (datacenter) (lictor_backup_last_good_seconds)
            > 2 * max by (datacenter) (lictor_backup_interval_seconds > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last good backup of {{ $labels.datacenter }} is older than two intervals."
          description: >-
            Run lictor doctor, or look for "backup failed" in the leader's log: both name the reason.
          runbook: docs/src/reference/alerts.md#lictorbackupold

      # A server without a leader may have an outdated lock.
      - alert: LictorKubernetesSyncSilent
        expr: max by (datacenter) (lictor_kubernetes_silent_syncs and lictor_leader_known == 1) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} syncs from Kubernetes to {{ $labels.datacenter }} are silent."
          description: >-
            Lookups miss new pods, and return those that are gone. lictor doctor names the cluster, and the sync's log
            the cause.
          runbook: docs/src/reference/alerts.md#lictorkubernetessyncsilent

  - name: lictor-sidecars
    rules:
      - alert: LictorSidecarDown
        expr: up{job="lictor",role!="server"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Agent {{ $labels.instance }} is down."
          description: >-
            The applications on this host have no lookups, and their services no checks. Start the agent. If the host
            is permanently gone, run lictor force-leave -prune and remove it from the targets.
          runbook: docs/src/reference/alerts.md#lictorsidecardown

      - alert: LictorSidecarWithoutServers
        expr: lictor_leader_known{role!="server"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Agent {{ $labels.instance }} has no contact with a leader."
          description: >-
            It answers lookups from its copy, and registrations wait. If LictorNoLeader also fires, that is the cause.
            Otherwise check its network, port 8300 of the servers, its certificate and its token.
          runbook: docs/src/reference/alerts.md#lictorsidecarwithoutservers

      - alert: LictorCopyLags
        expr: lictor_leader_last_contact_seconds > 10 and lictor_leader_known == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The copy of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind the leader."
          description: >-
            Its lookups may return failed instances. Check its link to the servers and, on a server, its disk.
          runbook: docs/src/reference/alerts.md#lictorcopylags

      - alert: LictorCopyTooOld
        expr: lictor_leader_last_contact_seconds > 129600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The copy of {{ $labels.instance }} is {{ $value | humanizeDuration }} old."
          description: >-
            After discovery_max_stale (default 72h), lookups fail and DNS returns SERVFAIL. Restore its connection to
            a server before then.
          runbook: docs/src/reference/alerts.md#lictorcopytooold

      - alert: LictorUnsentServices
        expr: lictor_unsent_services > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The servers have not received {{ $value }} services of {{ $labels.instance }}."
          description: >-
            Other hosts do not see recent changes on this one. If LictorSidecarWithoutServers also fires, that is the
            cause. Otherwise the agent's log shows what the servers reject.
          runbook: docs/src/reference/alerts.md#lictorunsentservices

      - alert: LictorChecksFailing
        expr: |
          sum by (datacenter, instance) (rate(lictor_check_runs_total{status="critical"}[10m]))
            / sum by (datacenter, instance) (rate(lictor_check_runs_total[10m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the check runs on {{ $labels.instance }} are critical."
          description: >-
            Look for a shared cause: the host's disk, its network or a database.
            /v1/health/node/{{ $labels.instance }} returns the output of each check.
          runbook: docs/src/reference/alerts.md#lictorchecksfailing

      - alert: LictorInstancesProtected
        expr: max by (datacenter) (lictor_protected_instances) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} instances in {{ $labels.datacenter }} stay in lookups although their nodes failed."
          description: >-
            Many nodes disappeared together, and discovery_protection keeps their instances. Check the network. If the
            hosts are permanently gone, run lictor force-leave for each.
          runbook: docs/src/reference/alerts.md#lictorinstancesprotected

      - alert: LictorRemoteCopiesStale
        expr: lictor_stale_copies > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot update {{ $value }} copies of services in other datacenters."
          description: >-
            Lookups return their last known state. See LictorDatacenterUnreachable and the agent's log.
          runbook: docs/src/reference/alerts.md#lictorremotecopiesstale

  - name: lictor-interfaces
    rules:
      - alert: LictorDnsFailing
        expr: |
          sum by (datacenter, instance) (rate(lictor_dns_questions_total{outcome="servfail"}[5m]))
            / sum by (datacenter, instance) (rate(lictor_dns_questions_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the DNS responses of {{ $labels.instance }} are SERVFAIL."
          description: >-
            Its recursors do not answer (external names), its copy is too old (LictorCopyTooOld), or another
            datacenter is unreachable. Query it: dig @HOST -p 8600 NAME.
          runbook: docs/src/reference/alerts.md#lictordnsfailing

      - alert: LictorHttpFailing
        expr: |
          sum by (datacenter, instance) (rate(lictor_http_requests_total{status="5xx"}[5m]))
            / sum by (datacenter, instance) (rate(lictor_http_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the HTTP responses of {{ $labels.instance }} are 5xx."
          description: >-
            lictor_http_requests_total shows the endpoints (label path). If LictorNoLeader also fires, that is the
            cause.
          runbook: docs/src/reference/alerts.md#lictorhttpfailing

      - alert: LictorRequestsDenied
        expr: |
          sum by (datacenter, instance) (
            rate(lictor_http_requests_total{method="PUT",status="4xx",path!="/v1/session/renew/*"}[10m])
          ) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanize }} PUT requests per second (4xx)."
          description: >-
            A client uses a token without the required permission (403) or sends an invalid or too large body (400,
            413). The audit log has the token and the address.
          runbook: docs/src/reference/alerts.md#lictorrequestsdenied

      - alert: LictorLimitReached
        expr: sum by (datacenter, instance, limit) (rate(lictor_refused_total[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has reached a limit and refuses clients: {{ $labels.limit }}."
          description: >-
            Find the clients with the most connections: ss -tn on that host. If the load is legitimate, raise the
            limit; docs/src/reference/metrics.md lists its setting.
          runbook: docs/src/reference/alerts.md#lictorlimitreached

      - alert: LictorAuditLost
        expr: increase(lictor_audit_lost_total[10m]) > 0
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost lines of its audit log."
          description: >-
            Its disk is full or too slow.
          runbook: docs/src/reference/alerts.md#lictorauditlost

  - name: lictor-gossip
    rules:
      - alert: LictorNodesFailed
        expr: max by (datacenter) (lictor_gossip_members{status="failed"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.datacenter }} have failed."
          description: >-
            lictor members -status=failed lists them. If a host is permanently gone, run lictor force-leave -prune
            NAME. Otherwise it is forgotten after reconnect_timeout (72h).
          runbook: docs/src/reference/alerts.md#lictornodesfailed

      - alert: LictorNodesHeldBack
        expr: lictor_held_back_nodes > 0 and lictor_leader_last_contact_seconds == 0
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.datacenter }} have failed but are not marked critical yet."
          description: >-
            Many nodes failed at the same time, so only a share turns critical in each 10 seconds
            (failing_nodes_share). Check the network and the leader. If only the leader is cut off, run lictor
            operator raft transfer-leader.
          runbook: docs/src/reference/alerts.md#lictornodesheldback

      - alert: LictorNodesWitnessed
        expr: lictor_witnessed_nodes > 0 and lictor_leader_last_contact_seconds == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gossip reports {{ $value }} connected nodes of {{ $labels.datacenter }} as failed."
          description: >-
            They still have streams to servers and stay passing, but a real failure would be detected late. Open UDP
            and TCP port 8301 between all nodes; the leader's log names the affected ones.
          runbook: docs/src/reference/alerts.md#lictornodeswitnessed

      - alert: LictorGossipKeys
        expr: sum by (datacenter, instance) (rate(lictor_gossip_dropped_total{reason=~"plain|no_key|unopened"}[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} receives gossip that it cannot decrypt."
          description: >-
            The sender has another gossip key, no key, or is not part of the cluster. lictor keyring -list shows how
            many members have each key.
          runbook: docs/src/reference/alerts.md#lictorgossipkeys

      - alert: LictorGossipDropped
        expr: |
          sum by (datacenter, instance, reason) (
            rate(lictor_gossip_dropped_total{reason!~"plain|no_key|unopened"}[5m])
          ) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops gossip: {{ $labels.reason }}."
          description: >-
            other_pool: an agent of another datacenter tries to join. replayed: clocks differ, or packets are sent
            again. no_room: too many members. Other reasons: another program sends to port 8301.
          runbook: docs/src/reference/alerts.md#lictorgossipdropped

      - alert: LictorOtherCluster
        expr: sum by (datacenter, instance, protocol) (rate(lictor_cluster_refusals_total[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps meeting a node of another cluster: {{ $labels.protocol }}."
          description: >-
            A join address leads to the wrong cluster, or a server has the data of another cluster or lineage. The log
            names the node and the remedy.
          runbook: docs/src/reference/alerts.md#lictorothercluster

      - alert: LictorTlsRefused
        expr: sum by (datacenter, instance, reason) (rate(lictor_tls_refused_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses TLS connections: {{ $labels.reason }}."
          description: >-
            Its log names the peer. expired: renew that certificate. untrusted, role: the peer uses the wrong
            certificate. not_yet_valid: clocks differ. by_peer: the peer refuses this agent.
          runbook: docs/src/reference/alerts.md#lictortlsrefused

      # A certificate that the servers have issued lasts 72 hours, and its agent renews it after 36.
      - alert: LictorCertificateExpiresSoon
        expr: |
          min by (datacenter, instance, kind, file) (lictor_tls_certificate_expires_seconds{file!="issued by the servers"})
            - time() < 14 * 86400
          or min by (datacenter, instance, kind, file) (lictor_tls_certificate_expires_seconds) - time() < 24 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.file }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: >-
            Create a new certificate (lictor tls cert create) and replace the file; the agent loads it within a
            minute, or on lictor reload. For a CA (kind ca), first add the new certificate to the file, then renew the
            certificates that the old CA issued.
          runbook: docs/src/reference/alerts.md#lictorcertificateexpiressoon

      - alert: LictorCertificateExpiresNow
        expr: |
          min by (datacenter, instance, kind, file) (lictor_tls_certificate_expires_seconds{file!="issued by the servers"})
            - time() < 2 * 86400
          or min by (datacenter, instance, kind, file) (lictor_tls_certificate_expires_seconds) - time() < 12 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.file }} on {{ $labels.instance }} expires within two days, or has expired."
          description: >-
            After expiry, connections to and from this agent fail. See LictorCertificateExpiresSoon.
          runbook: docs/src/reference/alerts.md#lictorcertificateexpiresnow

  - name: lictor-process
    rules:
      - alert: LictorRestarts
        expr: changes(process_start_time_seconds{job="lictor"}[1h]) > 2
        for: 0s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was started {{ $value }} times within an hour."
          description: >-
            The last log lines before each start contain the reason. The agent stops deliberately on a storage error.
          runbook: docs/src/reference/alerts.md#lictorrestarts

      - alert: LictorDescriptorsHigh
        expr: process_open_fds{job="lictor"} > 0.8 * process_max_fds{job="lictor"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} open file descriptors."
          description: >-
            That is more than four fifths of its limit (LimitNOFILE in the unit). Each connection uses one: see
            lictor_http_connections and lictor_application_streams.
          runbook: docs/src/reference/alerts.md#lictordescriptorshigh

      - alert: LictorMemoryHigh
        expr: |
          process_resident_memory_bytes{job="lictor",role!="server"}
            > ignoring (kind) 128 * 2 ^ 20 + 4096 * lictor_view_rows{kind="instances"}
          or process_resident_memory_bytes{job="lictor",role="server"} > 3 * 2 ^ 30
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanize1024 }}B of memory."
          description: >-
            A sidecar normally uses about 30 MB plus 1.5 kB for each instance; a server keeps its keys on disk. Check
            the number of blocking reads and streams (lictor_http_blocked_readers, lictor_application_streams), and on
            servers the number of keys.
          runbook: docs/src/reference/alerts.md#lictormemoryhigh
