apiVersion: v2
name: tidelog
description: A Kafka-compatible broker, as one node, a cluster or stateless nodes
version: 0.10.0
appVersion: 0.10.0
# A node's ID comes from the label apps.kubernetes.io/pod-index. The suffix admits versions such as 1.30.2-gke.1.
kubeVersion: ">=1.28.0-0"
