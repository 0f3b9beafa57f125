# Has the Prometheus operator scrape the nodes of tidelog.yaml or stateless.yaml. First create its user and the secret tidelog-metrics
# ("Scrape with the Prometheus operator" in docs/kubernetes.md). Add the labels that your Prometheus selects monitors by.
#
#     kubectl -n streaming apply -f deploy/kubernetes/pod-monitor.yaml
image: tidelog
podMonitor: { enabled: true }
