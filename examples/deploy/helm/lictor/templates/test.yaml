{{- $name := include "lictor.name" . }}
{{- $hasServers := not .Values.externalServers.address }}
apiVersion: v1
kind: Pod
metadata:
  {{- include "lictor.metadata" (list . "test") | nindent 2 }}
  annotations: {{ merge (dict "helm.sh/hook" "test") .Values.jobs.podAnnotations | toJson }}
spec:
  {{- include "lictor.pod" (list . .Values.jobs) | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: test
      {{- include "lictor.container" (list . .Values.jobs) | nindent 6 }}
      command:
        - sh
        - -exc
        - |
          {{- if or $hasServers .Values.sync.enabled }}
          lictor ready -wait=1m
          {{- end }}
          {{- if or $hasServers .Values.sidecar.enabled }}
          nslookup -type=a consul.service.consul. {{ $name }}-dns | grep ^Name:
          {{- end }}
          {{- if .Values.sync.enabled }}
          # A sync holds the lock.
          lock=lictor/kubernetes/{{ include "lictor.cluster" . }}/lock
          for _ in $(seq 30); do
            lictor kv get -token-file=/etc/lictor/token -detailed $lock | grep '^Session  *[0-9a-f]' && exit
            sleep 2
          done
          exit 1
          {{- end }}
      env:
        - {name: CONSUL_HTTP_ADDR, value: {{ include "lictor.address" . | quote }}}
        - {name: CONSUL_CACERT, value: /etc/lictor/ca.pem}
      volumeMounts:
        - {name: secret, mountPath: /etc/lictor}
  volumes:
    {{- if .Values.sync.enabled }}
    - {name: secret, secret: {secretName: {{ $name }}-sync}}
    {{- else }}
    - {name: secret, secret: {secretName: {{ $name }}-server, optional: true, items: [{key: ca.pem, path: ca.pem}]}}
    {{- end }}
