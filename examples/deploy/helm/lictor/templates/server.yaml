{{- if not .Values.externalServers.address }}
{{- $name := include "lictor.name" . }}
{{- $component := list . "server" }}
{{- $server := .Values.server }}
{{- $pod := append $component $server }}
{{- $account := $server.serviceAccount | default dict }}
{{- $accountName := $account.name | default (ternary "" (print $name "-server") (not $account.create)) }}
{{- if and $account.annotations (not $account.create) }}
{{- fail "server.serviceAccount.annotations need server.serviceAccount.create=true" }}
{{- end }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (print $name "-server") | dig "spec" "replicas" 0 }}
{{- if le (mul $server.replicas 2) (int64 $running) }}
{{- fail (printf "server.replicas: %v of the present %v servers are no quorum (keep more than half)" $server.replicas $running) }}
{{- end }}
# HTTPS and the web UI, at the servers that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "lictor.namespaceAndLabels" $component | nindent 2 }}
  annotations: {{ toJson $server.service.annotations }}
spec:
  type: {{ $server.service.type }}
  selector: {{- include "lictor.selector" $component | nindent 4 }}
  ports:
    - {name: https, port: 8501}
---
# The name that agents join. No server is ready before it has found the others.
apiVersion: v1
kind: Service
metadata:
  {{- include "lictor.metadata" $component | nindent 2 }}
  annotations: {consul.hashicorp.com/service-sync: "false"}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "lictor.selector" $component | nindent 4 }}
  ports:
    - {name: rpc, port: 8300}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "lictor.selector" $component | nindent 6 }}
---
# Not in the pod's template, so that no server restarts while others are added or removed.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
data:
  replicas: {{ quote $server.replicas }}
{{- if $account.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $accountName }}
  {{- include "lictor.namespaceAndLabels" $component | nindent 2 }}
  annotations: {{ $account.annotations | default dict | toJson }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
spec:
  serviceName: {{ $name }}-server
  replicas: {{ $server.replicas }}
  # The servers start together, because none is ready alone. A rollout still replaces one at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "lictor.selector" $component | nindent 6 }}
  template:
    metadata:
      labels: {{ include "lictor.podLabels" $pod }}
      annotations: {{ merge (include "lictor.settings" . | fromJson) $server.podAnnotations | toJson }}
    spec:
      {{- include "lictor.pod" $pod | nindent 6 }}
      {{- with $accountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      containers:
        - name: lictor
          {{- include "lictor.container" $pod | nindent 10 }}
          {{- include "lictor.agentLifecycle" "https" | nindent 10 }}
          # Kubernetes has no default for a variable that is absent.
          command: [sh, -c, 'exec lictor agent "$@" -hcl="expected_cluster_id = \"${CLUSTER_ID:-}\""', sh]
          args:
            - -config-dir=/etc/lictor/chart
            - -config-dir=/etc/lictor/secret
            - -config-dir=/etc/lictor/config
            - -data-dir=/var/lib/lictor/data
            - -node=$(POD_NAME)
            - -bind=$(POD_IP)
            - -bootstrap-expect=$(REPLICAS)
            - -retry-join={{ include "lictor.servers" . }}
            - -retry-interval=3s
            - -hcl=addresses { dns = "$(POD_IP)" }
            {{- if not (($server.config | default dict).addresses | default dict).https }}
            # `kubectl port-forward` connects to loopback.
            - -hcl=addresses { https = "$(POD_IP) 127.0.0.1" }
            {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: REPLICAS, valueFrom: {configMapKeyRef: {name: {{ $name }}-server, key: replicas}}}
            # Servers that lose all volumes then wait for a restore.
            - {name: CLUSTER_ID, valueFrom: {configMapKeyRef: {name: {{ $name }}-setup, key: cluster-id, optional: true}}}
            # For commands by `kubectl exec`, which can read the same token in secrets.hcl.
            - {name: CONSUL_HTTP_TOKEN_FILE, value: /etc/lictor/secret/token}
            {{- with $server.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: https, containerPort: 8501}
          volumeMounts:
            - {name: data, mountPath: /var/lib/lictor}
            - {name: chart, mountPath: /etc/lictor/chart}
            - {name: secret, mountPath: /etc/lictor/secret}
            - {name: config, mountPath: /etc/lictor/config}
            - {name: tmp, mountPath: /tmp}
            {{- with $server.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: secret
          secret:
            secretName: {{ $name }}-server
            defaultMode: 0440
            # With a Secret from another namespace, the pod waits for the Job.
            items:
              - {key: secrets-{{ .Release.Namespace }}.hcl, path: secrets.hcl}
              {{- range list "token" "ca.pem" "server.pem" "server-key.pem" }}
              - {key: {{ . }}, path: {{ . }}}
              {{- end }}
        {{- include "lictor.settingsVolumes" . | nindent 8 }}
        {{- with $server.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $server.storage.size }}}}
        {{- with $server.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
{{- end }}
