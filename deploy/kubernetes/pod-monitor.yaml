# Has the Prometheus operator scrape the nodes of tidelog.yaml or stateless.yaml. First create its user and the secret tidelog-metrics
# ("Scrape with the Prometheus operator" in docs/kubernetes.md). Add the labels that your Prometheus selects monitors by.
#
#     kubectl -n streaming apply -f deploy/kubernetes/pod-monitor.yaml
#
# scripts/manifests.ts generates this file from the Helm chart, with deploy/helm/manifests/pod-monitor.yaml.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: "tidelog"
  labels:
    app: tidelog
spec:
  selector:
    matchLabels: { app: "tidelog" }
  podMetricsEndpoints:
    - port: metrics
      scheme: https
      tlsConfig:
        # Prometheus connects to a pod's IP address, which the certificate does not contain.
        serverName: "tidelog"
        ca:
          secret: { name: "tidelog", key: authority.pem }
      basicAuth:
        username: { name: "tidelog-metrics", key: username }
        password: { name: "tidelog-metrics", key: password }
      relabelings:
        # The alerts and the dashboard expect this job name.
        - { action: replace, targetLabel: job, replacement: tidelog }
        # A pod keeps its name when it is replaced, but not its address.
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
