# Copies topics from another cluster (docs/links.md). Name your image at `image:`, and your topics after --topics.
# The secret has a Kafka client properties file for each cluster, with bootstrap.servers. Add the certificates that these files name;
# they appear in /etc/tidelog/link.
#
#     kubectl -n streaming create secret generic tidelog-link --from-file=source.properties --from-file=target.properties
#     kubectl -n streaming apply -f deploy/kubernetes/link.yaml
#
# The command ends when all its topics are promoted. Delete the Deployment then.
#
# scripts/manifests.ts generates this file from the Helm chart, with deploy/helm/manifests/link.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tidelog-link
  labels: { app: tidelog-link }
spec:
  # A second pod is safe, as during a rollout, but fetches everything again.
  replicas: 1
  selector:
    matchLabels: { app: tidelog-link }
  template:
    metadata:
      labels: { app: tidelog-link }
    spec:
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      containers:
        # It has no probes: the brokers report a link that has stopped copying.
        - name: link
          image: "tidelog"
          args:
            - link
            - copy
            - --from-config=/etc/tidelog/link/source.properties
            - --client-config=/etc/tidelog/link/target.properties
            - "--topics=.*"
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 250m
              memory: 512Mi
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: clusters, mountPath: /etc/tidelog/link, readOnly: true }
      volumes:
        - name: clusters
          secret: { secretName: "tidelog-link" }
