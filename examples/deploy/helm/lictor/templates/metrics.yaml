{{- $metrics := .Values.metrics | default dict }}
{{- $hasServers := not .Values.externalServers.address }}
{{- if dig "podMonitor" "enabled" false $metrics }}
{{- if not $metrics.enabled }}
{{- fail "metrics.podMonitor.enabled needs metrics.enabled=true" }}
{{- end }}
{{- $name := include "lictor.name" . }}
{{- $roles := compact (list (ternary "server" "" $hasServers) (ternary "sidecar" "" .Values.sidecar.enabled)) }}
{{- range $role := $roles }}
{{- $component := list $ $role }}
{{- $isServer := eq $role "server" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}-{{ $role }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ merge (include "lictor.labels" $component | fromJson) ($metrics.podMonitor.labels | default dict) | toJson }}
spec:
  selector:
    matchLabels: {{- include "lictor.selector" $component | nindent 6 }}
  podMetricsEndpoints:
    - path: /v1/agent/metrics
      params: {format: [prometheus]}
      authorization: {credentials: {name: {{ $name }}-metrics, key: token}}
      {{- if $isServer }}
      port: https
      scheme: https
      # The certificate has no pod's address.
      tlsConfig: {serverName: {{ $name }}, ca: {secret: {name: {{ $name }}-metrics, key: ca.pem}}}
      {{- else }}
      port: http
      {{- end }}
      # The labels that the alerts and the dashboard use.
      relabelings:
        - {action: replace, targetLabel: job, replacement: lictor}
        - {action: replace, targetLabel: role, replacement: {{ $role }}}
        - {action: replace, targetLabel: datacenter, replacement: {{ quote $.Values.server.datacenter }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_{{ ternary "name" "node_name" $isServer }}]}
{{- end }}
{{- end }}
