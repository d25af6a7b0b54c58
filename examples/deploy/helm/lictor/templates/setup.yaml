{{- /*
A Job creates the Secrets, so Helm neither stores nor deletes them. The other pods start when theirs exists.
It is no hook: it needs the servers, and `--wait` would wait for the pods that need its Secrets before it starts the hook.
*/}}
{{- define "lictor.setupPod" -}}
{{- $name := include "lictor.name" . }}
{{- $service := print $name "." .Release.Namespace }}
{{- $names := list $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) }}
{{- $jobs := .Values.jobs }}
{{- $pod := list . "setup" $jobs -}}
spec:
  {{- include "lictor.pod" $pod | nindent 2 }}
  serviceAccountName: {{ $name }}-setup
  restartPolicy: Never
  initContainers:
    - name: init
      {{- include "lictor.container" $pod | nindent 6 }}
      command: [sh, -c, {{ .Files.Get "files/init.sh" | quote }}]
      env:
        - {name: NAME, value: {{ $name }}}
        - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
        - {name: DATACENTER, value: {{ quote .Values.server.datacenter }}}
        - {name: CA, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: ca.pem, optional: true}}}
        - {name: SERVERS_CA, valueFrom: {secretKeyRef: {name: {{ $name }}-server, key: ca.pem, optional: true}}}
        {{- with $jobs.env }}{{ toYaml . | nindent 8 }}{{ end }}
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
        {{- with $jobs.volumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
  containers:
    - name: setup
      {{- include "lictor.container" $pod | nindent 6 }}
      command: [sh, -c, {{ .Files.Get "files/setup.sh" | quote }}]
      # Unlike a volume, a variable is read after the first container has created the Secret.
      env:
        - {name: NAME, value: {{ $name }}}
        - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
        - {name: DATACENTER, value: {{ quote .Values.server.datacenter }}}
        - {name: JOB, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['lictor/job']"}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: REPLICAS, value: {{ quote .Values.server.replicas }}}
        - {name: CERTIFICATE_NAMES, value: {{ concat $names .Values.server.certificateNames | join " " | quote }}}
        - {name: CONSUL_HTTP_ADDR, value: {{ include "lictor.address" . | quote }}}
        - {name: CONSUL_HTTP_TOKEN, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: token}}}
        - {name: CA, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: ca.pem}}}
        - {name: CA_KEY, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: ca-key.pem}}}
        - {name: SERVER_SECRETS, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: server.hcl}}}
        - {name: OWNER, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: owner, optional: true}}}
        - {name: SIDECARS, value: {{ quote .Values.sidecar.enabled }}}
        - {name: INVITATION_ID, valueFrom: {secretKeyRef: {name: {{ $name }}-sidecar, key: id, optional: true}}}
        - {name: INVITATION_RENEWAL, valueFrom: {secretKeyRef: {name: {{ $name }}-sidecar, key: renew-after, optional: true}}}
        {{- if .Values.sync.enabled }}
        - {name: SYNC_TOKEN, valueFrom: {secretKeyRef: {name: {{ $name }}-sync, key: token, optional: true}}}
        - {name: SYNC_CLUSTER, value: {{ include "lictor.cluster" . | quote }}}
        - {name: SYNC_REPLICAS, value: {{ quote .Values.sync.replicas }}}
        - {name: SYNC_RULES, value: {{ .Files.Get "files/sync-policy.hcl" | trim | quote }}}
        - {name: FURTHER_RULES, value: {{ .Values.sync.furtherRules | default "" | quote }}}
        {{- end }}
        - {name: METRICS, value: {{ dig "enabled" false (.Values.metrics | default dict) | quote }}}
        - {name: METRICS_TOKEN, valueFrom: {secretKeyRef: {name: {{ $name }}-metrics, key: token, optional: true}}}
        {{- with $jobs.env }}{{ toYaml . | nindent 8 }}{{ end }}
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
        - {name: chart, mountPath: /etc/lictor/chart}
        - {name: config, mountPath: /etc/lictor/config}
        {{- with $jobs.volumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
  volumes:
    - {name: tmp, emptyDir: {medium: Memory}}
    {{- include "lictor.settingsVolumes" . | nindent 4 }}
    {{- with $jobs.volumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}

{{- define "lictor.setupTemplate" -}}
{{- $own := set (include "lictor.settings" . | fromJson) "lictor/job" (include "lictor.job" .) -}}
metadata:
  labels: {{ include "lictor.podLabels" (list . "setup" .Values.jobs) }}
  annotations: {{ merge $own .Values.jobs.podAnnotations | toJson }}
{{ include "lictor.setupPod" . }}
{{- end }}

{{- if not .Values.externalServers.address }}
{{- $name := include "lictor.name" . }}
{{- $component := list . "setup" }}
{{- $pod := include "lictor.setupTemplate" . }}
# The Job writes the cluster's ID here, and its own name when it has succeeded.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
rules:
  # Kubernetes cannot restrict `create` to names.
  - {apiGroups: [""], resources: [secrets, configmaps], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], verbs: [patch], resourceNames: [{{ $name }}-setup]}
  - apiGroups: [""]
    resources: [secrets]
    verbs: [patch]
    resourceNames: [{{ $name }}-server, {{ $name }}-sync, {{ $name }}-sidecar, {{ $name }}-metrics]
  # For a rollout that waits for a quorum.
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ $name }}-server]}
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, delete]
    resourceNames:
      {{- range until (int .Values.server.replicas) }}
      - {{ $name }}-server-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-setup}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-setup, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "lictor.job" . }}
  {{- include "lictor.namespaceAndLabels" $component | nindent 2 }}
spec:
  template: {{- $pod | nindent 4 }}
---
# Renews the certificate and the invitation between upgrades.
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
spec:
  schedule: "@monthly"
  concurrencyPolicy: Replace
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      template: {{- $pod | nindent 8 }}
{{- end }}
