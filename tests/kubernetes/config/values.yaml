# What the chart needs on the test's single node. The addresses are those in coredns.yaml.
server: {separateNodes: false}
dns: {clusterIP: 10.96.0.53, fallbackClusterIP: 10.96.0.54}
