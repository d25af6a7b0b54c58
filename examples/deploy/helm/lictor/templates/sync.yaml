{{- if .Values.sync.enabled }}
{{- $name := print (include "lictor.name" .) "-sync" }}
{{- $component := list . "sync" }}
{{- $sync := .Values.sync }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}
  labels: {{- include "lictor.selector" $component | nindent 4 }}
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
  labels: {{- include "lictor.selector" $component | nindent 4 }}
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
      labels: {{- include "lictor.selector" $component | nindent 8 }}
      annotations: {{ toJson $sync.podAnnotations }}
    spec:
      {{- include "lictor.pod" (list . $sync) | nindent 6 }}
      serviceAccountName: {{ $name }}
      containers:
        - name: sync
          {{- include "lictor.container" (list . $sync) | nindent 10 }}
          command:
            - lictor
            - kubernetes
            - sync
            - -cluster={{ include "lictor.cluster" . }}
            {{- if $sync.annotatedOnly }}
            - -annotated-only
            {{- end }}
            {{- range $sync.allowNamespaces }}
            - -allow-namespace={{ . }}
            {{- end }}
            {{- range $sync.denyNamespaces }}
            - -deny-namespace={{ . }}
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
          env:
            - {name: CONSUL_HTTP_ADDR, value: {{ include "lictor.address" . | quote }}}
            - {name: CONSUL_CACERT, value: /etc/lictor/ca.pem}
            - {name: CONSUL_HTTP_TOKEN_FILE, value: /etc/lictor/token}
          volumeMounts:
            - {name: secret, mountPath: /etc/lictor}
      volumes:
        - {name: secret, secret: {secretName: {{ $name }}, defaultMode: 0440}}
{{- end }}
