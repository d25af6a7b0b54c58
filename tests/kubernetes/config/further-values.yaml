# The values that adapt the chart to its surroundings. The IDs stand in for those that OpenShift assigns.
openShift: true
labels: {team: platform}
server:
  podSecurityContext: &assigned {runAsUser: 4242, fsGroup: 4242}
  podLabels: {tier: registry}
  env: [{name: GREETING, value: hello}]
  volumes: [{name: extra, emptyDir: {}}]
  volumeMounts: [{name: extra, mountPath: /extra}]
  serviceAccount: {create: true, annotations: {example.com/role: backups}}
  certificateNames: ["*.example.com"]
sync: {podSecurityContext: *assigned}
jobs: {podSecurityContext: *assigned}
