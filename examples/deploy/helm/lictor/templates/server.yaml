{{- if not .Values.externalServers.address }}
{{- $name := include "lictor.name" . }}
{{- $component := list . "server" }}
{{- $server := .Values.server }}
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
      labels:
        {{- include "lictor.selector" $component | nindent 8 }}
        lictor/dns: {{ $name }}
      # The settings are part of the template. With a ConfigMap, wrong ones would also reach servers that the rollout has spared.
      annotations: {{ merge (dict "lictor/config" (toJson $server.config)) $server.podAnnotations | toJson }}
    spec:
      {{- include "lictor.pod" (list . $server) | nindent 6 }}
      automountServiceAccountToken: false
      {{- if $server.separateNodes }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "lictor.selector" $component | nindent 18 }}
      {{- end }}
      containers:
        - name: lictor
          {{- include "lictor.container" (list . $server) | nindent 10 }}
          {{- include "lictor.agentLifecycle" "https" | nindent 10 }}
          command:
            - lictor
            - agent
            - -config-dir=/etc/lictor/secret
            - -config-dir=/etc/lictor/config
            - -data-dir=/var/lib/lictor/data
            - -node=$(POD_NAME)
            - -bind=$(POD_IP)
            - -bootstrap-expect=$(REPLICAS)
            - -retry-interval=3s
            - -hcl=addresses { dns = "$(POD_IP)" }
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: REPLICAS, valueFrom: {configMapKeyRef: {name: {{ $name }}-server, key: replicas}}}
            # For commands by `kubectl exec`, which can read the same token in server.hcl.
            - {name: CONSUL_HTTP_TOKEN_FILE, value: /etc/lictor/secret/token}
          ports:
            - {name: https, containerPort: 8501}
          volumeMounts:
            - {name: data, mountPath: /var/lib/lictor}
            - {name: secret, mountPath: /etc/lictor/secret}
            - {name: config, mountPath: /etc/lictor/config}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: secret, secret: {secretName: {{ $name }}-server, defaultMode: 0440}}
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - downwardAPI:
                  items: [{path: values.json, fieldRef: {fieldPath: "metadata.annotations['lictor/config']"}}]
              {{- with $server.configSecret }}
              - secret: {name: {{ quote . }}}
              {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $server.storage.size }}}}
        {{- with $server.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
{{- end }}
