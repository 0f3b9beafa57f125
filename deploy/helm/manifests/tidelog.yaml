# Three nodes with three replicas, for clients in any namespace of a Kubernetes cluster (1.28 or later). Push the Dockerfile's image to
# your registry and name it at `image:` below. For another namespace than `streaming`, replace that word in all of these commands:
#
#     tidelog certs node tidelog tidelog.streaming tidelog.streaming.svc tidelog.streaming.svc.cluster.local localhost \
#       tidelog-0.tidelog-nodes tidelog-0.tidelog-nodes.streaming.svc.cluster.local \
#       tidelog-1.tidelog-nodes tidelog-1.tidelog-nodes.streaming.svc.cluster.local \
#       tidelog-2.tidelog-nodes tidelog-2.tidelog-nodes.streaming.svc.cluster.local \
#       $(seq -f tidelog-%g.tidelog-nodes.streaming.svc.cluster.local 3 11)
#     kubectl create namespace streaming
#     kubectl -n streaming create secret generic tidelog --from-literal=cluster-secret=$(openssl rand -hex 32) \
#       --from-literal=first-user=admin:$(openssl rand -hex 16) \
#       --from-file=authority.pem=certs/authority.pem --from-file=node.pem=certs/tidelog.pem --from-file=node.key=certs/tidelog.key
#     kubectl -n streaming apply -f deploy/kubernetes/tidelog.yaml
#
# Clients connect to tidelog.streaming.svc.cluster.local:9092 with security.protocol=SASL_SSL, and trust certs/authority.pem. The
# password of admin is in the secret, under first-user. Outside Kubernetes, run `kubectl -n streaming port-forward svc/tidelog 9094 8080`
# and connect to localhost:9094 with the same settings ("One address" in docs/cluster.md).
#
# The certificate names twelve pods. To add pods or take them away, see "Scale on Kubernetes" in docs/kubernetes.md.
image: tidelog
