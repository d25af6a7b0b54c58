{{- if .Values.sidecar.enabled }}
{{- $name := include "lictor.name" . }}
{{- $component := list . "sidecar" }}
{{- $sidecar := .Values.sidecar }}
{{- $pod := append $component $sidecar }}
{{- $user := include "lictor.podSecurityContext" $pod | fromJson }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "lictor.metadata" $component | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "lictor.selector" $component | nindent 6 }}
  template:
    metadata:
      labels: {{ include "lictor.podLabels" $pod }}
      annotations: {{ merge (dict "lictor/config" (toJson $sidecar.config)) $sidecar.podAnnotations | toJson }}
    spec:
      {{- include "lictor.pod" $pod | nindent 6 }}
      automountServiceAccountToken: false
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      initContainers:
        # The kubelet creates the directory for root, and does not apply fsGroup to it.
        - name: own-data
          {{- include "lictor.image" . | nindent 10 }}
          command: [chown, "{{ int $user.runAsUser }}:{{ int $user.runAsGroup }}", /var/lib/lictor]
          resources: {{ toJson $sidecar.resources }}
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/lictor}
      containers:
        - name: lictor
          {{- include "lictor.container" $pod | nindent 10 }}
          {{- include "lictor.agentLifecycle" "http" | nindent 10 }}
          command:
            - lictor
            - agent
            - -config-dir=/etc/lictor
            - -data-dir=/var/lib/lictor/data
            - -node=$(NODE_NAME)
            - -bind=$(HOST_IP)
            - -client=$(HOST_IP) 127.0.0.1
            {{- if not (hasKey (($sidecar.config | default dict).ports | default dict) "grpc") }}
            # Pods connect to the node's address, where gRPC listens only if its port is named.
            - -grpc-port=8502
            {{- end }}
            {{- if not .Values.externalServers.address }}
            - -retry-join={{ include "lictor.servers" . }}
            {{- end }}
            - -retry-interval=3s
            {{- with include "lictor.recursors" (list . $sidecar.config) }}
            - -hcl={{ . }}
            {{- end }}
            # The node's services stay while this pod is replaced.
            - -hcl=leave_on_terminate = false
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            {{- with $sidecar.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: http, containerPort: 8500}
          volumeMounts:
            - {name: data, mountPath: /var/lib/lictor}
            - {name: config, mountPath: /etc/lictor}
            - {name: tmp, mountPath: /tmp}
            {{- with $sidecar.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: data
          hostPath: {path: "{{ $sidecar.hostPath }}/{{ .Release.Namespace }}/{{ .Release.Name }}", type: DirectoryOrCreate}
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ $name }}-sidecar}
              - downwardAPI:
                  items: [{path: values.json, fieldRef: {fieldPath: "metadata.annotations['lictor/config']"}}]
        {{- with $sidecar.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
