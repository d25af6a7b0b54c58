{{/* The prefix of all names. */}}
{{- define "lictor.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-lictor") (contains "lictor" .Release.Name) -}}
{{- if gt (len $name) 40 -}}
{{- fail (printf "the name %s has more than 40 characters: choose a shorter name for the release" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The URL of the servers' HTTPS. */}}
{{- define "lictor.address" -}}
{{- $own := printf "https://%s.%s.svc.%s:8501" (include "lictor.name" .) .Release.Namespace .Values.clusterDomain -}}
{{- .Values.externalServers.address | default $own -}}
{{- end -}}

{{- define "lictor.cluster" -}}
{{- if .Values.externalServers.address -}}
{{- required "sync.cluster is required with external servers: give each Kubernetes cluster its own name" .Values.sync.cluster -}}
{{- else -}}
{{- .Values.sync.cluster | default "main" -}}
{{- end -}}
{{- end -}}

{{/* The next three take a list: the root, and a component. */}}
{{- define "lictor.selector" -}}
app.kubernetes.io/name: lictor
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{- define "lictor.namespaceAndLabels" -}}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{- include "lictor.selector" . | nindent 2 }}
{{- end -}}

{{- define "lictor.metadata" -}}
name: {{ include "lictor.name" (first .) }}-{{ last . }}
{{ include "lictor.namespaceAndLabels" . }}
{{- end -}}

{{/* The next two take a list: the root, and a component's values. They meet the Pod Security level `restricted`. */}}
{{- define "lictor.pod" -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") (last .).nodeSelector | toJson }}
{{- with (last .).tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with (last .).priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with (first .).Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end -}}

{{- define "lictor.container" -}}
{{ include "lictor.image" (first .) }}
resources: {{ toJson (last .).resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{- define "lictor.image" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end -}}

{{/* Takes the name of an agent's port, http or https. There is no liveness probe: no restart brings a leader back. */}}
{{- define "lictor.agentLifecycle" -}}
readinessProbe:
  httpGet: {path: /v1/lictor/ready, port: {{ . }}, scheme: {{ upper . }}}
  periodSeconds: 2
  timeoutSeconds: 2
  # An election is over sooner.
  failureThreshold: 3
lifecycle:
  # The agent answers until every node has removed it from the Services.
  preStop:
    exec: {command: [sleep, "5"]}
{{- end -}}
