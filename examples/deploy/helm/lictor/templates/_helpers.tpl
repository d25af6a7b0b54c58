{{/* `helm upgrade --reuse-values` applies no new default, so every value that 0.4.0 lacks may be absent. */}}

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

{{/* The name that agents join. */}}
{{- define "lictor.servers" -}}
{{ include "lictor.name" . }}-server.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "lictor.cluster" -}}
{{- if .Values.externalServers.address -}}
{{- required "sync.cluster is required with external servers: give each Kubernetes cluster its own name" .Values.sync.cluster -}}
{{- else -}}
{{- .Values.sync.cluster | default "main" -}}
{{- end -}}
{{- end -}}

{{/* The next four take a list: the root, and a component. */}}
{{- define "lictor.selector" -}}
app.kubernetes.io/name: lictor
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{- define "lictor.labels" -}}
{{ merge (include "lictor.selector" . | fromYaml) ((first .).Values.labels | default dict) | toJson }}
{{- end -}}

{{- define "lictor.namespaceAndLabels" -}}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{ include "lictor.labels" . }}
{{- end -}}

{{- define "lictor.metadata" -}}
name: {{ include "lictor.name" (first .) }}-{{ last . }}
{{ include "lictor.namespaceAndLabels" . }}
{{- end -}}

{{/* The next five take a list: the root, a component, and its values. They meet the Pod Security level `restricted`. */}}
{{- define "lictor.podLabels" -}}
{{- $own := include "lictor.selector" (initial .) | fromYaml -}}
{{- if has (index . 1) (list "server" "sidecar") -}}
{{- $_ := set $own "lictor/dns" (include "lictor.name" (first .)) -}}
{{- end -}}
{{ merge $own ((last .).podLabels | default dict) ((first .).Values.labels | default dict) | toJson }}
{{- end -}}

{{- define "lictor.podSecurityContext" -}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- /* OpenShift assigns no IDs to a pod that may use its node's network. */ -}}
{{- if or (not (first .).Values.openShift) (eq (index . 1) "sidecar") -}}
{{- $context = merge $context (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) -}}
{{- end -}}
{{- range $key, $value := (last .).podSecurityContext -}}
{{- $_ := set $context $key $value -}}
{{- end -}}
{{ toJson $context }}
{{- end -}}

{{- define "lictor.affinity" -}}
{{- $affinity := deepCopy ((last .).affinity | default dict) -}}
{{- if (last .).separateNodes -}}
{{- $selector := dict "matchLabels" (include "lictor.selector" (initial .) | fromYaml) -}}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{- $anti := $affinity.podAntiAffinity | default dict -}}
{{- $terms := append (get $anti $key | default list) (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector) -}}
{{- $_ := set $affinity "podAntiAffinity" (set $anti $key $terms) -}}
{{- end -}}
{{ toJson $affinity }}
{{- end -}}

{{- define "lictor.pod" -}}
{{- $selector := dict "matchLabels" (include "lictor.selector" (initial .) | fromYaml) -}}
enableServiceLinks: false
securityContext: {{ include "lictor.podSecurityContext" . }}
affinity: {{ include "lictor.affinity" . }}
{{- with (last .).topologySpreadConstraints }}
topologySpreadConstraints:
  {{- range . }}
  - {{ ternary . (merge (dict "labelSelector" $selector) .) (hasKey . "labelSelector") | toJson }}
  {{- end }}
{{- end }}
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

{{/* Takes a list: the root, and an agent's `config`. A load balancer's host name in the catalog needs a recursor. */}}
{{- define "lictor.recursors" -}}
{{- $config := last . | default dict -}}
{{- $hasOwn := or $config.recursors $config.recursor ($config.dns_config | default dict).recursors_file -}}
{{- if and (dig "recursion" true (first .).Values.dns) (not $hasOwn) -}}
dns_config { recursors_file = "/etc/resolv.conf" }
{{- end -}}
{{- end -}}

{{/*
The settings of the servers, as annotations of a pod, and the volumes that show them as files.
With a ConfigMap, wrong ones would also reach servers that the rollout has spared.
*/}}
{{- define "lictor.settings" -}}
{{- $defaults := .Files.Get "files/server.hcl" | replace "NAME" (include "lictor.name" .) -}}
{{- $recursors := include "lictor.recursors" (list . .Values.server.config) -}}
{{ dict "lictor/defaults" (print $defaults $recursors) "lictor/config" (toJson .Values.server.config) | toJson }}
{{- end -}}

{{- define "lictor.settingsVolumes" -}}
- name: chart
  downwardAPI:
    items: [{path: defaults.hcl, fieldRef: {fieldPath: "metadata.annotations['lictor/defaults']"}}]
- name: config
  projected:
    defaultMode: 0440
    sources:
      - downwardAPI:
          items: [{path: values.json, fieldRef: {fieldPath: "metadata.annotations['lictor/config']"}}]
      {{- with .Values.server.configSecret }}
      - secret: {name: {{ quote . }}}
      {{- end }}
{{- end -}}

{{/* A Job cannot change, so each revision has its own. With `helm template`, the revision is always 1. */}}
{{- define "lictor.job" -}}
{{- $content := list .Release.Revision .Values (include "lictor.settings" .) (include "lictor.setupPod" .) -}}
{{ include "lictor.name" . }}-setup-{{ toJson $content | sha256sum | trunc 8 }}
{{- end -}}
