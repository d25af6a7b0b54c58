{{- if .Values.sync.enabled }}
{{- $name := print (include "lictor.name" .) "-sync" }}
{{- $component := list . "sync" }}
{{- $sync := .Values.sync }}
{{- $pod := append $component $sync }}
{{- $hasServers := not .Values.externalServers.address }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}
  labels: {{ include "lictor.labels" $component }}
rules:
  - {apiGroups: [""], resources: [services, nodes], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  # Its UID identifies the cluster.
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}
  labels: {{ include "lictor.labels" $component }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}-{{ .Release.Namespace }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
spec:
  replicas: {{ $sync.replicas }}
  # The sync has no port to probe. A pod that exits at its start must not replace one that works.
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "lictor.selector" $component | nindent 6 }}
  template:
    metadata:
      labels: {{ include "lictor.podLabels" $pod }}
      annotations: {{ toJson $sync.podAnnotations }}
    spec:
      {{- include "lictor.pod" $pod | nindent 6 }}
      serviceAccountName: {{ $name }}
      containers:
        - name: sync
          {{- include "lictor.container" $pod | nindent 10 }}
          command:
            - lictor
            - kubernetes
            - sync
            - -cluster={{ include "lictor.cluster" . }}
            {{- if or $hasServers $sync.takeOver }}
            - -take-over
            {{- end }}
            {{- if $sync.annotatedOnly }}
            - -annotated-only
            {{- end }}
            {{- range $sync.allowNamespaces }}
            - -allow-namespace={{ . }}
            {{- end }}
            {{- range $sync.denyNamespaces }}
            - -deny-namespace={{ . }}
            {{- end }}
            {{- range $sync.trustedNamespaces }}
            - -trusted-namespace={{ . }}
            {{- end }}
            {{- if not $sync.namespaceSuffix }}
            - -no-namespace-suffix
            {{- end }}
            {{- with $sync.servicePrefix }}
            - {{ print "-service-prefix=" . | quote }}
            {{- end }}
            {{- if $sync.loadBalancerPods }}
            - -load-balancer-pods
            {{- end }}
            {{- with $sync.nodePortSyncType }}
            - -node-port-sync-type={{ . }}
            {{- end }}
            {{- with $sync.tag }}
            - {{ print "-consul-k8s-tag=" . | quote }}
            {{- end }}
            {{- if not (dig "clusterIPServices" true $sync) }}
            - -sync-clusterip-services=false
            {{- end }}
          env:
            {{- if $hasServers }}
            # The pod starts only when the Job has succeeded, so `helm --wait` reports a failure. The former pods work until then.
            - name: SETUP
              valueFrom: {configMapKeyRef: {name: {{ include "lictor.name" . }}-setup, key: {{ include "lictor.job" . }}}}
            {{- end }}
            - {name: CONSUL_HTTP_ADDR, value: {{ include "lictor.address" . | quote }}}
            - {name: CONSUL_CACERT, value: /etc/lictor/ca.pem}
            - {name: CONSUL_HTTP_TOKEN_FILE, value: /etc/lictor/token}
            {{- with $sync.env }}{{ toYaml . | nindent 12 }}{{ end }}
          volumeMounts:
            - {name: secret, mountPath: /etc/lictor}
            {{- with $sync.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: secret, secret: {secretName: {{ $name }}, defaultMode: 0440}}
        {{- with $sync.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
