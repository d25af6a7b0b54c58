# Two datacenters on this machine: 3 servers and 2 sidecars in dc1, 3 servers and 1 sidecar in dc2. Each sidecar
# shares a host's network namespace with applications, which use it at localhost: HTTP at port 8500, and DNS for all
# names. Only servers are connected to the network between the datacenters.
#
# The applications are registered by their labels (docs/src/guides/containers.md). All sidecars see the same Docker Engine here,
# so each takes only the containers whose label `host` names it. Its socket gives them full control of this machine.
#
#   docker compose up -d                  starts everything; the first start makes a release build (README.md, "Install")
#   http://127.0.0.1:8501/ui/             the web UI
#   examples/multi-dc/tour.sh             demonstrates the cluster
#   docker compose down -v                stops everything and deletes its data
#
# LICTOR_IMAGE and HELLO_IMAGE select other images of this machine: nothing pulls them.
# Ports on this machine, on 127.0.0.1 only: each sidecar's HTTP (8501, 8502 in dc1, 8511 in dc2) and DNS (8601, 8602,
# 8611), and a port that a sidecar forwards to a service (8581).
#
# `lictor doctor` gives two warnings here: gossip has no key, and the servers' port requires no certificate. A secret in
# a public file would protect nothing, so the demo has none, and publishes neither port. For real hosts, `lictor init`
# creates both (docs/src/start/first-five-minutes.md).

# One service builds each image, and the others use it.
x-build: &build
  context: .
  dockerfile: examples/deploy/Dockerfile
  args: {PROFILE: release}

x-server: &server
  image: ${LICTOR_IMAGE:-lictor}
  pull_policy: never
  healthcheck: &healthcheck {test: [CMD, /lictor, info], interval: 15s, timeout: 3s, start_period: 10s}
  environment: {CONSUL_LOCAL_CONFIG: '{"backup": {"interval": "1h"}}'}

# Holds the network namespace, so that a sidecar can restart while its applications keep their address.
x-host: &host
  image: ${LICTOR_IMAGE:-lictor}
  pull_policy: never
  entrypoint: [sleep, infinity]
  user: "65532"
  stop_signal: SIGKILL

x-sidecar: &sidecar
  image: ${LICTOR_IMAGE:-lictor}
  pull_policy: never
  healthcheck: *healthcheck
  environment:
    # Root may use Docker's socket, whose group differs between machines.
    CONSUL_DISABLE_PERM_MGMT: "1"
    # Names outside `.consul` go to Docker's resolver, which asks those of this machine.
    # There are no tokens, so only private networks may write: those of this file, and the one from which the engine forwards published ports.
    CONSUL_LOCAL_CONFIG: >-
      {"docker": {"enabled": true}, "ui_config": {"enabled": true}, "recursors": ["127.0.0.11"],
      "http_config": {"allow_write_http_from": ["127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"]}}

x-docker-socket: &docker-socket /var/run/docker.sock:/var/run/docker.sock

x-hello: &hello
  image: ${HELLO_IMAGE:-hello}
  pull_policy: never
  entrypoint: ["/hello"]

x-hello-labels: &hello-labels
  lictor.service: hello
  lictor.port: "9000"
  lictor.check.tcp: "true"
  lictor.check.interval: 1s

x-client: &client
  image: ${HELLO_IMAGE:-hello}
  pull_policy: never
  entrypoint: ["/hello-client"]

services:
  dc1-server-1:
    <<: *server
    build: {<<: *build, target: lictor}
    command: >-
      agent -server -bootstrap-expect=3 -datacenter=dc1 -node=dc1-server-1
      -bind=0.0.0.0 -advertise=10.81.1.11 -advertise-wan=10.81.0.11
      -retry-join=10.81.1.11 -retry-join=10.81.1.12 -retry-join=10.81.1.13 -retry-join-wan=10.81.0.21
    networks:
      dc1: {ipv4_address: 10.81.1.11}
      wan: {ipv4_address: 10.81.0.11}
    volumes: ["dc1-server-1:/consul/data"]

  dc1-server-2:
    <<: *server
    command: >-
      agent -server -bootstrap-expect=3 -datacenter=dc1 -node=dc1-server-2
      -bind=0.0.0.0 -advertise=10.81.1.12 -advertise-wan=10.81.0.12
      -retry-join=10.81.1.11 -retry-join=10.81.1.12 -retry-join=10.81.1.13 -retry-join-wan=10.81.0.21
    networks:
      dc1: {ipv4_address: 10.81.1.12}
      wan: {ipv4_address: 10.81.0.12}
    volumes: ["dc1-server-2:/consul/data"]

  dc1-server-3:
    <<: *server
    command: >-
      agent -server -bootstrap-expect=3 -datacenter=dc1 -node=dc1-server-3
      -bind=0.0.0.0 -advertise=10.81.1.13 -advertise-wan=10.81.0.13
      -retry-join=10.81.1.11 -retry-join=10.81.1.12 -retry-join=10.81.1.13 -retry-join-wan=10.81.0.21
    networks:
      dc1: {ipv4_address: 10.81.1.13}
      wan: {ipv4_address: 10.81.0.13}
    volumes: ["dc1-server-3:/consul/data"]

  dc1-host-1:
    <<: *host
    networks:
      dc1: {ipv4_address: 10.81.1.21}
    ports: ["127.0.0.1:8501:8500", "127.0.0.1:8601:53", "127.0.0.1:8601:53/udp", "127.0.0.1:8581:8581"]

  dc1-sidecar-1:
    <<: *sidecar
    command: >-
      agent -datacenter=dc1 -node=dc1-sidecar-1 -bind=10.81.1.21
      -client=0.0.0.0 -dns-port=53 -hcl='docker { required_labels = ["host=dc1-sidecar-1"] }'
      -hcl='service_proxy { forward { "0.0.0.0:8581" = "hello" } }'
      -retry-join=10.81.1.11 -retry-join=10.81.1.12 -retry-join=10.81.1.13
    network_mode: service:dc1-host-1
    volumes: [*docker-socket, "./examples/multi-dc/remote.hcl:/consul/config/remote.hcl:ro"]

  dc1-hello-1:
    <<: *hello
    build: {<<: *build, target: hello}
    command: --listen 0.0.0.0:9000 --name dc1-hello-1
    labels: {<<: *hello-labels, host: dc1-sidecar-1}
    network_mode: service:dc1-host-1
    volumes: ["./examples/multi-dc/resolv.conf:/etc/resolv.conf:ro"]

  dc1-host-2:
    <<: *host
    networks:
      dc1: {ipv4_address: 10.81.1.22}
    ports: ["127.0.0.1:8502:8500", "127.0.0.1:8602:53", "127.0.0.1:8602:53/udp"]

  dc1-sidecar-2:
    <<: *sidecar
    command: >-
      agent -datacenter=dc1 -node=dc1-sidecar-2 -bind=10.81.1.22
      -client=0.0.0.0 -dns-port=53 -hcl='docker { required_labels = ["host=dc1-sidecar-2"] }'
      -retry-join=10.81.1.11 -retry-join=10.81.1.12 -retry-join=10.81.1.13
    network_mode: service:dc1-host-2
    volumes: [*docker-socket, "./examples/multi-dc/remote.hcl:/consul/config/remote.hcl:ro"]

  dc1-hello-2:
    <<: *hello
    command: --listen 0.0.0.0:9000 --name dc1-hello-2
    labels: {<<: *hello-labels, host: dc1-sidecar-2}
    network_mode: service:dc1-host-2
    volumes: ["./examples/multi-dc/resolv.conf:/etc/resolv.conf:ro"]

  dc2-server-1:
    <<: *server
    command: >-
      agent -server -bootstrap-expect=3 -datacenter=dc2 -node=dc2-server-1
      -bind=0.0.0.0 -advertise=10.81.2.11 -advertise-wan=10.81.0.21
      -retry-join=10.81.2.11 -retry-join=10.81.2.12 -retry-join=10.81.2.13 -retry-join-wan=10.81.0.11
    networks:
      dc2: {ipv4_address: 10.81.2.11}
      wan: {ipv4_address: 10.81.0.21}
    volumes: ["dc2-server-1:/consul/data"]

  dc2-server-2:
    <<: *server
    command: >-
      agent -server -bootstrap-expect=3 -datacenter=dc2 -node=dc2-server-2
      -bind=0.0.0.0 -advertise=10.81.2.12 -advertise-wan=10.81.0.22
      -retry-join=10.81.2.11 -retry-join=10.81.2.12 -retry-join=10.81.2.13 -retry-join-wan=10.81.0.11
    networks:
      dc2: {ipv4_address: 10.81.2.12}
      wan: {ipv4_address: 10.81.0.22}
    volumes: ["dc2-server-2:/consul/data"]

  dc2-server-3:
    <<: *server
    command: >-
      agent -server -bootstrap-expect=3 -datacenter=dc2 -node=dc2-server-3
      -bind=0.0.0.0 -advertise=10.81.2.13 -advertise-wan=10.81.0.23
      -retry-join=10.81.2.11 -retry-join=10.81.2.12 -retry-join=10.81.2.13 -retry-join-wan=10.81.0.11
    networks:
      dc2: {ipv4_address: 10.81.2.13}
      wan: {ipv4_address: 10.81.0.23}
    volumes: ["dc2-server-3:/consul/data"]

  dc2-host-1:
    <<: *host
    networks:
      dc2: {ipv4_address: 10.81.2.21}
    ports: ["127.0.0.1:8511:8500", "127.0.0.1:8611:53", "127.0.0.1:8611:53/udp"]

  dc2-sidecar-1:
    <<: *sidecar
    command: >-
      agent -datacenter=dc2 -node=dc2-sidecar-1 -bind=10.81.2.21
      -client=0.0.0.0 -dns-port=53 -hcl='docker { required_labels = ["host=dc2-sidecar-1"] }'
      -retry-join=10.81.2.11 -retry-join=10.81.2.12 -retry-join=10.81.2.13
    network_mode: service:dc2-host-1
    volumes: [*docker-socket]

  dc2-hello-1:
    <<: *hello
    command: --listen 0.0.0.0:9000 --name dc2-hello-1
    labels: {<<: *hello-labels, host: dc2-sidecar-1}
    network_mode: service:dc2-host-1
    volumes: ["./examples/multi-dc/resolv.conf:/etc/resolv.conf:ro"]

  # Calls all instances of hello in its datacenter in turn, and prints when they are added or removed.
  dc1-caller:
    <<: *client
    command: --service hello --interval 500ms
    network_mode: service:dc1-host-2
    volumes: ["./examples/multi-dc/resolv.conf:/etc/resolv.conf:ro"]

networks:
  dc1:
    ipam: {config: [{subnet: 10.81.1.0/24}]}
  dc2:
    ipam: {config: [{subnet: 10.81.2.0/24}]}
  wan:
    ipam: {config: [{subnet: 10.81.0.0/24}]}

volumes:
  dc1-server-1:
  dc1-server-2:
  dc1-server-3:
  dc2-server-1:
  dc2-server-2:
  dc2-server-3:
