# Three stateless nodes without persistent volumes: everything is in an S3 bucket, and any or all pods may be lost (docs/diskless.md). It is an
# alternative to tidelog.yaml, for Kubernetes 1.28 or later. Name your image at `image:` and your bucket at TIDELOG_STORE below. The file
# `credentials` has the bucket's keys, in the format of ~/.aws/credentials. With IAM roles for service accounts, write
# credentials=web-identity in TIDELOG_STORE, and leave out the file.
#
#     tidelog certs node tidelog tidelog.streaming tidelog.streaming.svc tidelog.streaming.svc.cluster.local localhost \
#       tidelog-0.tidelog-nodes tidelog-0.tidelog-nodes.streaming.svc.cluster.local \
#       tidelog-1.tidelog-nodes tidelog-1.tidelog-nodes.streaming.svc.cluster.local \
#       tidelog-2.tidelog-nodes tidelog-2.tidelog-nodes.streaming.svc.cluster.local \
#       $(seq -f tidelog-%g.tidelog-nodes.streaming.svc.cluster.local 3 11)
#     kubectl create namespace streaming
#     kubectl -n streaming create secret generic tidelog --from-literal=cluster-secret=$(openssl rand -hex 32) \
#       --from-literal=first-user=admin:$(openssl rand -hex 16) --from-file=credentials=credentials \
#       --from-file=authority.pem=certs/authority.pem --from-file=node.pem=certs/tidelog.pem --from-file=node.key=certs/tidelog.key
#     kubectl -n streaming apply -f deploy/kubernetes/stateless.yaml
#
# Clients connect to tidelog.streaming.svc.cluster.local:9092 with security.protocol=SASL_SSL, and trust certs/authority.pem. The
# password of admin is in the secret, under first-user. Outside Kubernetes, run `kubectl -n streaming port-forward svc/tidelog 9094 8080`
# and connect to localhost:9094 with the same settings ("One address" in docs/cluster.md).
#
# The certificate names twelve pods. The first three found the cluster, and further ones join it.
image: tidelog
stateless: true
store: s3://YOUR-BUCKET/tidelog?region=eu-west-1&credentials=file
