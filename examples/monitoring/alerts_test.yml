# `promtool test rules alerts_test.yml`: for each alert, a series whose condition is first false, then true, then false
# again, with the exact set of firing alerts at each of these times.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: 'LictorNotScraped'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x9 _x20 1x30'
    promql_expr_test:
      - expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
      - expr: *firing
        eval_time: 24m
        exp_samples:
          - {labels: '{alertname="LictorNotScraped"}', value: 1}
      - expr: *firing
        eval_time: 40m

  - name: 'LictorNoLeader: the servers are there and know none'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_leader_known{datacenter="dc1",instance="server-1",role="server"}'
        values: '1x9 0x9 1x40'
      - series: 'up{datacenter="dc1",instance="server-2",role="server",job="lictor"}'
        values: '1x60'
      - series: 'lictor_leader_known{datacenter="dc1",instance="server-2",role="server"}'
        values: '1x9 0x9 1x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LictorNoLeader"}', value: 1}
      - expr: *firing
        eval_time: 40m

  - name: 'LictorNoLeader: no server answers'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x9 0x9 1x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LictorNoLeader"}', value: 1}
          - {labels: '{alertname="LictorQuorumAtRisk"}', value: 1}
          - {labels: '{alertname="LictorServerDown"}', value: 1}
      - expr: *firing
        eval_time: 40m

  - name: 'LictorQuorumAtRisk: one of three servers'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'up{datacenter="dc1",instance="server-2",role="server",job="lictor"}'
        values: '1x60'
      - series: 'up{datacenter="dc1",instance="server-3",role="server",job="lictor"}'
        values: '1x9 0x20 1x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LictorQuorumAtRisk"}', value: 1}
          - {labels: '{alertname="LictorServerDown"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorServerDown: one of five servers'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'up{datacenter="dc1",instance="server-2",role="server",job="lictor"}'
        values: '1x60'
      - series: 'up{datacenter="dc1",instance="server-3",role="server",job="lictor"}'
        values: '1x60'
      - series: 'up{datacenter="dc1",instance="server-4",role="server",job="lictor"}'
        values: '1x60'
      - series: 'up{datacenter="dc1",instance="server-5",role="server",job="lictor"}'
        values: '1x9 0x20 1x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LictorServerDown"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorServerWithoutLeader'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_leader_known{datacenter="dc1",instance="server-1",role="server"}'
        values: '1x60'
      - series: 'lictor_leader_known{datacenter="dc1",instance="server-2",role="server"}'
        values: '1x9 0x20 1x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LictorServerWithoutLeader"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorViewBehind'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_view_index{datacenter="dc1",instance="server-1",role="server"}'
        values: '100+10x60'
      - series: 'lictor_view_index{datacenter="dc1",instance="host-1",role="sidecar"}'
        values: '100+10x9 190x25 460+10x30'
      - series: 'lictor_view_index{datacenter="dc1",instance="host-2",role="sidecar"}'
        values: '90+10x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LictorViewBehind"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorWritesFailing'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_writes_total{datacenter="dc1",instance="host-1",role="sidecar",outcome="done"}'
        values: '0+60x60'
      - series: 'lictor_writes_total{datacenter="dc1",instance="host-1",role="sidecar",outcome="failed"}'
        values: '0x9 0+6x20 120x40'
      - series: 'lictor_writes_total{datacenter="dc1",instance="host-2",role="sidecar",outcome="done"}'
        values: '0+99x60'
      - series: 'lictor_writes_total{datacenter="dc1",instance="host-2",role="sidecar",outcome="failed"}'
        values: '0+1x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LictorWritesFailing"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorWritesSlow'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_write_seconds_bucket{datacenter="dc1",instance="host-1",role="sidecar",le="0.5"}'
        values: '0+60x9 540+30x30 1440+60x60'
      - series: 'lictor_write_seconds_bucket{datacenter="dc1",instance="host-1",role="sidecar",le="2.5"}'
        values: '0+60x110'
      - series: 'lictor_write_seconds_bucket{datacenter="dc1",instance="host-1",role="sidecar",le="+Inf"}'
        values: '0+60x110'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LictorWritesSlow"}', value: 1}
      - expr: *firing
        eval_time: 70m

  - name: 'LictorDiskFilling, LictorDiskFull: a small disk, beside a large one with a hundredth free'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x60'
      - series: 'lictor_raft_disk_size_bytes{datacenter="dc1",instance="server-1",role="server"}'
        values: '200e6x60'
      - series: 'lictor_raft_disk_free_bytes{datacenter="dc1",instance="server-1",role="server"}'
        values: '60e6x9 30e6x9 9e6x9 60e6x30'
      - series: 'lictor_raft_disk_size_bytes{datacenter="dc1",instance="server-2",role="server"}'
        values: '1e12x60'
      - series: 'lictor_raft_disk_free_bytes{datacenter="dc1",instance="server-2",role="server"}'
        values: '10e9x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LictorDiskFilling"}', value: 1}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LictorDiskFilling"}', value: 1}
          - {labels: '{alertname="LictorDiskFull"}', value: 1}
      - expr: *firing
        eval_time: 40m

  - name: 'LictorOldDatabaseReader'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x60'
      - series: 'lictor_raft_oldest_reader_seconds{datacenter="dc1",instance="server-1",role="server"}'
        values: '30x9 700x9 0x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LictorOldDatabaseReader"}', value: 1}
      - expr: *firing
        eval_time: 40m

  - name: 'LictorReadsSlow'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_barrier_seconds_bucket{datacenter="dc1",instance="host-1",role="sidecar",le="0.5"}'
        values: '0+60x9 540+30x30 1440+60x60'
      - series: 'lictor_barrier_seconds_bucket{datacenter="dc1",instance="host-1",role="sidecar",le="2.5"}'
        values: '0+60x110'
      - series: 'lictor_barrier_seconds_bucket{datacenter="dc1",instance="host-1",role="sidecar",le="+Inf"}'
        values: '0+60x110'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LictorReadsSlow"}', value: 1}
      - expr: *firing
        eval_time: 70m

  - name: 'LictorDatacenterUnreachable'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_unreachable_datacenters{datacenter="dc1",instance="server-1",role="server"}'
        values: '0x9 1x20 0x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LictorDatacenterUnreachable"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorSidecarDown'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'up{datacenter="dc1",instance="host-1",role="sidecar",job="lictor"}'
        values: '1x9 0x20 1x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LictorSidecarDown"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorSidecarWithoutServers'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_leader_known{datacenter="dc1",instance="server-1",role="server"}'
        values: '1x60'
      - series: 'lictor_leader_known{datacenter="dc1",instance="host-1",role="sidecar"}'
        values: '1x9 0x20 1x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LictorSidecarWithoutServers"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorCopyTooOld'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_leader_known{datacenter="dc1",instance="server-1",role="server"}'
        values: '1x60'
      - series: 'lictor_leader_known{datacenter="dc1",instance="host-1",role="sidecar"}'
        values: '0x29 1x40'
      - series: 'lictor_leader_last_contact_seconds{datacenter="dc1",instance="host-1",role="sidecar"}'
        values: '129000+60x29 0x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="LictorSidecarWithoutServers"}', value: 1}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LictorCopyTooOld"}', value: 1}
          - {labels: '{alertname="LictorSidecarWithoutServers"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorCopyLags'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_leader_known{datacenter="dc1",instance="server-1",role="server"}'
        values: '1x60'
      - series: 'lictor_leader_last_contact_seconds{datacenter="dc1",instance="server-1",role="server"}'
        values: '0x9 60+60x9 0x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LictorCopyLags"}', value: 1}
      - expr: *firing
        eval_time: 30m

  - name: 'LictorUnsentServices'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_unsent_services{datacenter="dc1",instance="host-1",role="sidecar"}'
        values: '0x9 3x30 0x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LictorUnsentServices"}', value: 1}
      - expr: *firing
        eval_time: 60m

  - name: 'LictorChecksFailing'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_check_runs_total{datacenter="dc1",instance="host-1",role="sidecar",status="passing"}'
        values: '0+60x9 540x40 540+60x60'
      - series: 'lictor_check_runs_total{datacenter="dc1",instance="host-1",role="sidecar",status="critical"}'
        values: '0x9 0+60x40 2400x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="LictorChecksFailing"}', value: 1}
      - expr: *firing
        eval_time: 90m

  - name: 'LictorInstancesProtected'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_protected_instances{datacenter="dc1",instance="host-1",role="sidecar"}'
        values: '0x9 2x20 0x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LictorInstancesProtected"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorRemoteCopiesStale'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_stale_copies{datacenter="dc1",instance="host-1",role="sidecar"}'
        values: '0x9 1x20 0x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LictorRemoteCopiesStale"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorDnsFailing'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_dns_questions_total{datacenter="dc1",instance="host-1",role="sidecar",outcome="noerror"}'
        values: '0+60x60'
      - series: 'lictor_dns_questions_total{datacenter="dc1",instance="host-1",role="sidecar",outcome="servfail"}'
        values: '0x9 0+6x20 120x40'
      - series: 'lictor_dns_questions_total{datacenter="dc1",instance="host-2",role="sidecar",outcome="nxdomain"}'
        values: '0+600x60'
      - series: 'lictor_dns_questions_total{datacenter="dc1",instance="host-2",role="sidecar",outcome="servfail"}'
        values: '0+1x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LictorDnsFailing"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorHttpFailing'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_http_requests_total{datacenter="dc1",instance="host-1",role="sidecar",method="GET",path="/v1/kv/*",status="2xx"}'
        values: '0+60x60'
      - series: 'lictor_http_requests_total{datacenter="dc1",instance="host-1",role="sidecar",method="PUT",path="/v1/kv/*",status="5xx"}'
        values: '0x9 0+6x20 120x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LictorHttpFailing"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorRequestsDenied'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_http_requests_total{datacenter="dc1",instance="host-1",role="sidecar",method="PUT",path="/v1/agent/service/register",status="4xx"}'
        values: '0x9 0+60x30 1800x60'
      - series: 'lictor_http_requests_total{datacenter="dc1",instance="host-1",role="sidecar",method="GET",path="/v1/kv/*",status="4xx"}'
        values: '0+600x100'
      - series: 'lictor_http_requests_total{datacenter="dc1",instance="host-1",role="sidecar",method="PUT",path="/v1/session/renew/*",status="4xx"}'
        values: '0+600x100'
      - series: 'lictor_http_requests_total{datacenter="dc1",instance="host-1",role="sidecar",method="GET",path="/v1/kv/*",status="2xx"}'
        values: '0+6000x100'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="LictorRequestsDenied"}', value: 1}
      - expr: *firing
        eval_time: 80m

  - name: 'LictorLimitReached'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_refused_total{datacenter="dc1",instance="host-1",role="sidecar",limit="http_rate"}'
        values: '0x9 0+60x20 1200x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LictorLimitReached"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorAuditLost'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_audit_lost_total{datacenter="dc1",instance="host-1",role="sidecar",reason="full"}'
        values: '0x9 5x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LictorAuditLost"}', value: 1}
      - expr: *firing
        eval_time: 30m

  - name: 'LictorNodesFailed'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_gossip_members{datacenter="dc1",instance="host-1",role="sidecar",status="failed"}'
        values: '0x9 1x20 0x40'
      - series: 'lictor_gossip_members{datacenter="dc1",instance="host-1",role="sidecar",status="alive"}'
        values: '3x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LictorNodesFailed"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorNodesHeldBack'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_leader_last_contact_seconds{datacenter="dc1",instance="server-1",role="server"}'
        values: '0x60'
      - series: 'lictor_held_back_nodes{datacenter="dc1",instance="server-1",role="server"}'
        values: '0x9 30x12 0x40'
      - series: 'lictor_leader_last_contact_seconds{datacenter="dc1",instance="server-2",role="server"}'
        values: '0.05x60'
      - series: 'lictor_held_back_nodes{datacenter="dc1",instance="server-2",role="server"}'
        values: '30x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="LictorNodesHeldBack"}', value: 1}
      - expr: *firing
        eval_time: 40m

  - name: 'LictorNodesWitnessed'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_leader_last_contact_seconds{datacenter="dc1",instance="server-1",role="server"}'
        values: '0x60'
      - series: 'lictor_witnessed_nodes{datacenter="dc1",instance="server-1",role="server"}'
        values: '0x9 30x12 0x40'
      - series: 'lictor_leader_last_contact_seconds{datacenter="dc1",instance="server-2",role="server"}'
        values: '0.05x60'
      - series: 'lictor_witnessed_nodes{datacenter="dc1",instance="server-2",role="server"}'
        values: '30x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LictorNodesWitnessed"}', value: 1}
      - expr: *firing
        eval_time: 40m

  - name: 'LictorGossipKeys'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_gossip_dropped_total{datacenter="dc1",instance="host-1",role="sidecar",reason="no_key"}'
        values: '0x9 0+60x20 1200x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LictorGossipKeys"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorGossipDropped'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_gossip_dropped_total{datacenter="dc1",instance="host-1",role="sidecar",reason="other_pool"}'
        values: '0x9 0+60x30 1800x40'
      - series: 'lictor_gossip_dropped_total{datacenter="dc1",instance="host-1",role="sidecar",reason="malformed"}'
        values: '0+1x90'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="LictorGossipDropped"}', value: 1}
      - expr: *firing
        eval_time: 70m

  - name: 'LictorOtherCluster'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_cluster_refusals_total{datacenter="dc1",instance="host-1",role="sidecar",protocol="gossip"}'
        values: '0 1x8 1+2x30 61x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="LictorOtherCluster"}', value: 1}
      - expr: *firing
        eval_time: 70m

  - name: 'LictorTlsRefused'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_tls_refused_total{datacenter="dc1",instance="host-1",role="sidecar",reason="expired"}'
        values: '0x9 0+60x20 1200x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LictorTlsRefused"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorBackupOld'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_backup_interval_seconds{datacenter="dc1",instance="server-1",role="server"}'
        values: '1800x200'
      - series: 'lictor_backup_last_good_seconds{datacenter="dc1",instance="server-1",role="server"}'
        values: '0x89 5400x60'
      - series: 'lictor_backup_last_good_seconds{datacenter="dc1",instance="server-2",role="server"}'
        values: '0x200'
      - series: 'lictor_backup_interval_seconds{datacenter="dc2",instance="server-1",role="server"}'
        values: '0x200'
      - series: 'lictor_backup_last_good_seconds{datacenter="dc2",instance="server-1",role="server"}'
        values: '0x200'
    promql_expr_test:
      - expr: *firing
        eval_time: 65m
      - expr: *firing
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="LictorBackupOld"}', value: 1}
      - expr: *firing
        eval_time: 100m

  - name: 'LictorKubernetesSyncSilent'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      # Another replica takes over at 5m. From 10m to 29m, none does.
      - series: 'lictor_kubernetes_silent_syncs{datacenter="dc1",instance="server-1",role="server"}'
        values: '0x4 1 0x3 1x19 0x30'
      - series: 'lictor_leader_known{datacenter="dc1",instance="server-1",role="server"}'
        values: '1x60'
      # This server is cut off from 30m on, and misses the sync's return.
      - series: 'lictor_kubernetes_silent_syncs{datacenter="dc1",instance="server-2",role="server"}'
        values: '0x4 1 0x3 1x50'
      - series: 'lictor_leader_known{datacenter="dc1",instance="server-2",role="server"}'
        values: '1x29 0x30'
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
      - expr: *firing
        eval_time: 14m
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LictorKubernetesSyncSilent"}', value: 1}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="LictorServerWithoutLeader"}', value: 1}

  - name: 'LictorCertificateExpiresSoon'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_tls_certificate_expires_seconds{datacenter="dc1",instance="host-1",role="sidecar",interface="internal_rpc",kind="own",file="node.pem"}'
        values: '1211400x149 9999999x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 85m
      - expr: *firing
        eval_time: 120m
        exp_samples:
          - {labels: '{alertname="LictorCertificateExpiresSoon"}', value: 1}
      - expr: *firing
        eval_time: 180m

  - name: 'LictorCertificateExpiresNow'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_tls_certificate_expires_seconds{datacenter="dc1",instance="host-1",role="sidecar",interface="internal_rpc",kind="own",file="node.pem"}'
        values: '173400x99 9999999x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LictorCertificateExpiresNow"}', value: 1}
      - expr: *firing
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="LictorCertificateExpiresNow"}', value: 1}
          - {labels: '{alertname="LictorCertificateExpiresSoon"}', value: 1}
      - expr: *firing
        eval_time: 120m

  - name: 'An issued certificate that is not renewed'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'lictor_tls_certificate_expires_seconds{datacenter="dc1",instance="host-1",role="sidecar",interface="internal_rpc",kind="own",file="issued by the servers"}'
        values: '129600x79 80000x79 40000x40'
    promql_expr_test:
      - expr: *firing
        eval_time: 75m
      - expr: *firing
        eval_time: 150m
        exp_samples:
          - {labels: '{alertname="LictorCertificateExpiresSoon"}', value: 1}
      - expr: *firing
        eval_time: 180m
        exp_samples:
          - {labels: '{alertname="LictorCertificateExpiresNow"}', value: 1}
          - {labels: '{alertname="LictorCertificateExpiresSoon"}', value: 1}

  - name: 'LictorRestarts'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'process_start_time_seconds{datacenter="dc1",instance="host-1",role="sidecar",job="lictor"}'
        values: '100x9 700x2 900x2 1100x80'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LictorRestarts"}', value: 1}
      - expr: *firing
        eval_time: 90m

  - name: 'LictorDescriptorsHigh'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'process_open_fds{datacenter="dc1",instance="host-1",role="sidecar",job="lictor"}'
        values: '1000x9 60000x20 1000x40'
      - series: 'process_max_fds{datacenter="dc1",instance="host-1",role="sidecar",job="lictor"}'
        values: '65536x200'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LictorDescriptorsHigh"}', value: 1}
      - expr: *firing
        eval_time: 50m

  - name: 'LictorMemoryHigh: a sidecar'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'process_resident_memory_bytes{datacenter="dc1",instance="host-1",role="sidecar",job="lictor"}'
        values: '30000000x9 1000000000x30 30000000x40'
      - series: 'lictor_view_rows{datacenter="dc1",instance="host-1",role="sidecar",kind="instances",job="lictor"}'
        values: '10000x90'
      - series: 'process_resident_memory_bytes{datacenter="dc1",instance="host-2",role="sidecar",job="lictor"}'
        values: '200000000x90'
      - series: 'lictor_view_rows{datacenter="dc1",instance="host-2",role="sidecar",kind="instances",job="lictor"}'
        values: '100000x90'
      - series: 'process_resident_memory_bytes{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1000000000x90'
      - series: 'lictor_view_rows{datacenter="dc1",instance="server-1",role="server",kind="instances",job="lictor"}'
        values: '100000x90'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="LictorMemoryHigh"}', value: 1}
      - expr: *firing
        eval_time: 60m

  - name: 'LictorMemoryHigh: a server'
    interval: 1m
    input_series:
      - series: 'up{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1x200'
      - series: 'process_resident_memory_bytes{datacenter="dc1",instance="server-1",role="server",job="lictor"}'
        values: '1000000000x9 4000000000x30 1000000000x40'
      - series: 'lictor_view_rows{datacenter="dc1",instance="server-1",role="server",kind="instances",job="lictor"}'
        values: '10000x90'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="LictorMemoryHigh"}', value: 1}
      - expr: *firing
        eval_time: 60m
