{{- $name := include "lictor.name" . }}
{{- $hasServers := not .Values.externalServers.address }}
{{- $pod := list . "test" .Values.jobs }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "lictor.podLabels" $pod }}
  annotations: {{ merge (dict "helm.sh/hook" "test") .Values.jobs.podAnnotations | toJson }}
spec:
  {{- include "lictor.pod" $pod | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: test
      {{- include "lictor.container" $pod | nindent 6 }}
      command:
        - sh
        - -exc
        - |
          {{- if $hasServers }}
          for _ in $(seq 60); do [ -e /etc/setup/job ] && break; sleep 2; done
          [ -e /etc/setup/job ] || { echo "The Job {{ include "lictor.job" . }} has not succeeded: read its log" && exit 1; }
          {{- end }}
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
        {{- with .Values.jobs.env }}{{ toYaml . | nindent 8 }}{{ end }}
      volumeMounts:
        - {name: secret, mountPath: /etc/lictor}
        - {name: setup, mountPath: /etc/setup}
        {{- with .Values.jobs.volumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
  volumes:
    - {name: setup, configMap: {name: {{ $name }}-setup, optional: true, items: [{key: {{ include "lictor.job" . }}, path: job}]}}
    {{- with .Values.jobs.volumes }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- if .Values.sync.enabled }}
    - {name: secret, secret: {secretName: {{ $name }}-sync}}
    {{- else }}
    - {name: secret, secret: {secretName: {{ $name }}-server, optional: true, items: [{key: ca.pem, path: ca.pem}]}}
    {{- end }}
