{{- /*
A Job creates the Secrets, so Helm neither stores nor deletes them. The other pods start when theirs exists.
It is no hook: it needs the servers, and `--wait` would wait for the pods that need its Secrets before it starts the hook.
*/}}
{{- define "lictor.setupPod" -}}
{{- $name := include "lictor.name" . }}
{{- $service := print $name "." .Release.Namespace }}
{{- $names := list $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) }}
{{- $servers := printf "%s-server.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain -}}
metadata:
  labels: {{- include "lictor.selector" (list . "setup") | nindent 4 }}
  annotations: {{ toJson .Values.jobs.podAnnotations }}
spec:
  {{- include "lictor.pod" (list . .Values.jobs) | nindent 2 }}
  serviceAccountName: {{ $name }}-setup
  restartPolicy: Never
  initContainers:
    - name: init
      {{- include "lictor.container" (list . .Values.jobs) | nindent 6 }}
      command: [sh, -c, {{ .Files.Get "files/init.sh" | quote }}]
      env:
        - {name: NAME, value: {{ $name }}}
        - {name: SERVERS, value: {{ $servers }}}
        - {name: DATACENTER, value: {{ quote .Values.server.datacenter }}}
        - {name: CA, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: ca.pem, optional: true}}}
        - {name: SERVERS_CA, valueFrom: {secretKeyRef: {name: {{ $name }}-server, key: ca.pem, optional: true}}}
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
  containers:
    - name: setup
      {{- include "lictor.container" (list . .Values.jobs) | nindent 6 }}
      command: [sh, -c, {{ .Files.Get "files/setup.sh" | quote }}]
      # Unlike a volume, a variable is read after the first container has created the Secret.
      env:
        - {name: NAME, value: {{ $name }}}
        - {name: SERVERS, value: {{ $servers }}}
        - {name: DATACENTER, value: {{ quote .Values.server.datacenter }}}
        - {name: REPLICAS, value: {{ quote .Values.server.replicas }}}
        - {name: CERTIFICATE_NAMES, value: {{ concat $names .Values.server.certificateNames | join " " }}}
        - {name: CONSUL_HTTP_ADDR, value: {{ include "lictor.address" . | quote }}}
        - {name: CONSUL_HTTP_TOKEN, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: token}}}
        - {name: CA, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: ca.pem}}}
        - {name: CA_KEY, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: ca-key.pem}}}
        - {name: SERVER_SETTINGS, valueFrom: {secretKeyRef: {name: {{ $name }}-admin, key: server.hcl}}}
        - {name: SIDECARS, value: {{ quote .Values.sidecar.enabled }}}
        - {name: INVITATION_ID, valueFrom: {secretKeyRef: {name: {{ $name }}-sidecar, key: id, optional: true}}}
        - {name: INVITATION_RENEWAL, valueFrom: {secretKeyRef: {name: {{ $name }}-sidecar, key: renew-after, optional: true}}}
        {{- if .Values.sync.enabled }}
        - {name: SYNC_TOKEN, valueFrom: {secretKeyRef: {name: {{ $name }}-sync, key: token, optional: true}}}
        {{- $rules := .Files.Get "files/sync-policy.hcl" | replace "CLUSTER" (include "lictor.cluster" .) }}
        - {name: SYNC_POLICY, value: {{ print $rules (.Values.sync.furtherRules | default "") | quote }}}
        {{- end }}
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
  volumes:
    - {name: tmp, emptyDir: {medium: Memory}}
{{- end }}

{{- if not .Values.externalServers.address }}
{{- $name := include "lictor.name" . }}
{{- $component := list . "setup" }}
{{- $pod := include "lictor.setupPod" . }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
rules:
  # Kubernetes cannot restrict `create` to names.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], verbs: [update], resourceNames: [{{ $name }}-server, {{ $name }}-sync, {{ $name }}-sidecar]}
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
  # A Job cannot change, so each revision has its own. With `helm template`, the revision is always 1.
  name: {{ $name }}-setup-{{ print .Release.Revision $pod | sha256sum | trunc 8 }}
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
