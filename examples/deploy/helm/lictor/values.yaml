# No value is a secret. docs/src/guides/kubernetes.md describes the Secrets and the procedures.

# For the `condition` of a parent chart.
enabled: true

# For all objects and pods.
labels: {}

# true lets OpenShift assign the IDs of users and groups.
openShift: false

# Build the image with examples/deploy/Dockerfile, and push it to a registry of yours.
image:
  repository: lictor
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The DNS domain of Kubernetes.
clusterDomain: cluster.local

externalServers:
  # Such as https://lictor.example.com:8501. The chart then runs no servers, and you create the Secrets of the sync and the sidecars.
  address: ""

server:
  # Fixed at the first installation.
  datacenter: dc1
  replicas: 3
  # false lets servers share a node, as a trial cluster needs.
  separateNodes: true
  # Fixed at the first installation. Without a class, Kubernetes uses its default one.
  storage: {size: 10Gi, className: ""}
  # The Service for HTTPS and the web UI.
  service: {type: ClusterIP, annotations: {}}
  # Further DNS names in the servers' certificate, such as that of a load balancer. Wildcards work.
  certificateNames: []
  # Further settings of the agent, such as {log_level: debug}.
  config: {}
  # The name of a Secret of yours, whose .hcl and .json files have further settings.
  configSecret: ""
  # For the credentials of a bucket, such as {create: true, annotations: {eks.amazonaws.com/role-arn: ...}}. Default: that of the namespace.
  serviceAccount: {create: false, name: "", annotations: {}}

  # `sync`, `sidecar` and `jobs` take all the following values, too.
  # An agent's caches and the shares of its clients derive from `limits.memory`, or else from the node's memory.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  podLabels: {}
  podAnnotations: {}
  # Replaces single keys of the chart's, such as runAsUser.
  podSecurityContext: {}
  # In addition to the chart's.
  env: []
  volumes: []
  volumeMounts: []
  nodeSelector: {}
  affinity: {}
  # Without a labelSelector, a constraint counts the pods of this component.
  topologySpreadConstraints:
    - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}
  tolerations: []
  priorityClassName: ""

# The addresses that CoreDNS forwards to. Choose free ones of the service range, so that a new installation gets the same.
dns:
  clusterIP: ""
  fallbackClusterIP: ""
  # Agents without recursors in their `config` ask the cluster's DNS for other names, such as the host name of a load balancer.
  recursion: true

metrics:
  # The Job writes the Secret RELEASE-metrics, with `ca.pem` and a `token` that reads metrics. With external servers, you create it.
  enabled: false
  # For the Prometheus Operator, which may select PodMonitors by their labels.
  podMonitor: {enabled: false, labels: {}}

# Copies Services into the catalog: docs/src/guides/kubernetes-sync.md.
sync:
  enabled: true
  # Tells this Kubernetes cluster from others in the same catalog. Required with external servers; otherwise the default is "main".
  cluster: ""
  # With external servers: take that name from a lost Kubernetes cluster. The chart's own servers always allow it.
  takeOver: false
  # One works, and the others wait for its lock.
  replicas: 2
  annotatedOnly: false
  allowNamespaces: []
  # In addition to kube-system and kube-public.
  denyNamespaces: []
  # These may choose names by annotation, and add instances to services of other namespaces and of hosts. "*" stands for all.
  trustedNamespaces: []
  namespaceSuffix: true
  servicePrefix: ""
  loadBalancerPods: false
  # The address of a node for a NodePort: ExternalFirst (the default), ExternalOnly or InternalOnly.
  nodePortSyncType: ""
  # The tag of all instances. Default: k8s.
  tag: ""
  clusterIPServices: true
  # Appended to the sync's policy, such as: service "vault" { policy = "read" }. Not used with external servers.
  furtherRules: ""
  resources:
    requests: {cpu: 20m, memory: 64Mi}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# An agent on each node, which answers lookups also without servers. It needs the Pod Security level `privileged`.
sidecar:
  enabled: false
  # The agent keeps its identity and its copy of the catalog on the node, in NAMESPACE/RELEASE below this directory.
  hostPath: /var/lib/lictor-kubernetes
  config: {}
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: [{operator: Exists}]
  priorityClassName: ""

# The setup Job, and the pod of `helm test`.
jobs:
  resources:
    requests: {cpu: 20m, memory: 32Mi}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
