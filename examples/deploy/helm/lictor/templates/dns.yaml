{{- if or .Values.sidecar.enabled (not .Values.externalServers.address) }}
# The servers and sidecars that are ready. Each kind answers while the other is replaced.
apiVersion: v1
kind: Service
metadata:
  {{- include "lictor.metadata" (list . "dns") | nindent 2 }}
  annotations: {consul.hashicorp.com/service-sync: "false"}
spec:
  {{- with .Values.dns.clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  selector:
    lictor/dns: {{ include "lictor.name" . }}
  ports:
    - {name: dns, protocol: UDP, port: 53, targetPort: 8600}
    - {name: dns-tcp, protocol: TCP, port: 53, targetPort: 8600}
{{- end }}
{{- if not .Values.externalServers.address }}
---
# CoreDNS's second choice. Without a quorum no server is ready, but the remaining ones still answer lookups.
apiVersion: v1
kind: Service
metadata:
  {{- include "lictor.metadata" (list . "dns-fallback") | nindent 2 }}
  annotations: {consul.hashicorp.com/service-sync: "false"}
spec:
  {{- with .Values.dns.fallbackClusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector: {{- include "lictor.selector" (list . "server") | nindent 4 }}
  ports:
    - {name: dns, protocol: UDP, port: 53, targetPort: 8600}
    - {name: dns-tcp, protocol: TCP, port: 53, targetPort: 8600}
{{- end }}
