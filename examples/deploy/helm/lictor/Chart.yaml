apiVersion: v2
name: lictor
description: A service registry for Consul's clients, with TLS, access control, and the Services of Kubernetes in its catalog
type: application
version: 0.6.0
appVersion: 0.6.0
