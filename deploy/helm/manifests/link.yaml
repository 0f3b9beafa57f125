# Copies topics from another cluster (docs/links.md). Name your image at `image:`, and your topics after --topics.
# The secret has a Kafka client properties file for each cluster, with bootstrap.servers. Add the certificates that these files name;
# they appear in /etc/tidelog/link.
#
#     kubectl -n streaming create secret generic tidelog-link --from-file=source.properties --from-file=target.properties
#     kubectl -n streaming apply -f deploy/kubernetes/link.yaml
#
# The command ends when all its topics are promoted. Delete the Deployment then.
image: tidelog
link: { enabled: true }
