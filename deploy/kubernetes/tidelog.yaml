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
#
# scripts/manifests.ts generates this file from the Helm chart, with deploy/helm/manifests/tidelog.yaml.
apiVersion: v1
kind: Service
metadata:
  name: "tidelog"
  labels: { app: "tidelog" }
spec:
  selector: { app: "tidelog" }
  # Without appProtocol, a service mesh goes by the name, and takes `http` for plain text.
  ports:
    - { name: kafka, port: 9092, appProtocol: tcp }
    # Only for kubectl port-forward: the pods listen for it on loopback.
    - { name: forwarded, port: 9094, appProtocol: tcp }
    # A console login holds at every pod, so this port needs no session affinity.
    - { name: http, port: 8080, appProtocol: https }
---
# Gives each pod a DNS name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: tidelog-nodes
  labels: { app: "tidelog" }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: "tidelog" }
  ports:
    - { name: kafka, port: 9092, appProtocol: tcp }
    - { name: peers, port: 9093, appProtocol: tcp }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "tidelog"
  labels: { app: "tidelog" }
spec:
  serviceName: tidelog-nodes
  # At least the pods of TIDELOG_PEERS. Drain a node before you lower this.
  replicas: 3
  # The first start needs all nodes at once, so the pods start in parallel.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: "tidelog" }
  template:
    metadata:
      labels:
        app: tidelog
    spec:
      # On SIGTERM the node waits while another is away (TIDELOG_STOP_WAIT_MS), and then has a minute to hand its partitions over.
      terminationGracePeriodSeconds: 360
      # The variables for a service named tidelog would look like settings (TIDELOG_PORT).
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - podAffinityTerm:
                labelSelector:
                  matchLabels:
                    app: tidelog
                topologyKey: kubernetes.io/hostname
              weight: 100
      containers:
        - name: tidelog
          image: "tidelog"
          env:
            # The pod's number.
            - name: TIDELOG_NODE_ID
              valueFrom:
                fieldRef: { apiVersion: v1, fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            - name: POD_NAME
              valueFrom:
                fieldRef: { apiVersion: v1, fieldPath: metadata.name }
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: { apiVersion: v1, fieldPath: metadata.namespace }
            # If your cluster has another domain, change it here and in the certificate.
            - name: SERVICE_DOMAIN
              value: $(POD_NAMESPACE).svc.cluster.local
            - name: TIDELOG_PEERS
              value: 0@tidelog-0.tidelog-nodes:9093,1@tidelog-1.tidelog-nodes:9093,2@tidelog-2.tidelog-nodes:9093
            # For the pods that TIDELOG_PEERS does not name.
            - name: TIDELOG_JOIN
              value: tidelog-0.tidelog-nodes:9093,tidelog-1.tidelog-nodes:9093,tidelog-2.tidelog-nodes:9093
            - name: KAFKA_LISTENERS
              value: SASL_SSL://:9092,FORWARDED://localhost:9094
            - name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP
              value: FORWARDED:SASL_SSL
            # The full name, because the short one resolves only in this namespace. All pods advertise the second address, so any one
            # serves the whole cluster there.
            - name: KAFKA_ADVERTISED_LISTENERS
              value: SASL_SSL://$(POD_NAME).tidelog-nodes.$(SERVICE_DOMAIN):9092,FORWARDED://localhost:9094
            - name: TIDELOG_CLUSTER_SECRET_FILE
              value: /etc/tidelog/secrets/cluster-secret
            - name: TIDELOG_FIRST_USER_FILE
              value: /etc/tidelog/secrets/first-user
            - name: TIDELOG_TLS_CERT
              value: /etc/tidelog/secrets/node.pem
            - name: TIDELOG_TLS_KEY
              value: /etc/tidelog/secrets/node.key
            - name: TIDELOG_TLS_CA
              value: /etc/tidelog/secrets/authority.pem
            - name: TIDELOG_HTTP_NAMES
              value: tidelog,tidelog.$(POD_NAMESPACE),tidelog.$(POD_NAMESPACE).svc,tidelog.$(SERVICE_DOMAIN)
            - name: TIDELOG_METRICS_PORT
              value: "9404"
            - name: TIDELOG_MACHINE
              valueFrom:
                fieldRef: { apiVersion: v1, fieldPath: spec.nodeName }
            - name: TIDELOG_STOP_WAIT_MS
              value: "300000"
            - name: TIDELOG_BROKERS
              value: "$(POD_NAME).tidelog-nodes.$(SERVICE_DOMAIN):9092"
            - name: TIDELOG_CLIENT_TLS_CA
              value: "$(TIDELOG_TLS_CA)"
            - name: TIDELOG_CLIENT_USER_FILE
              value: "$(TIDELOG_FIRST_USER_FILE)"
            - name: TIDELOG_DNS_WAIT_MS
              value: "60000"
            - name: TIDELOG_ERASE_WITHIN_MS
              value: "86400000"
            - name: TIDELOG_HOST
              value: "::"
            - name: TIDELOG_PEER_SERVICE
              value: "tidelog-nodes.$(SERVICE_DOMAIN):9093"
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: peers, containerPort: 9093 }
            - { name: forwarded, containerPort: 9094 }
            - { name: http, containerPort: 8080 }
            - { name: metrics, containerPort: 9404 }
          # A rollout continues with the next pod only when this node has all its replicas again. Copying a whole disk may take a day.
          startupProbe:
            httpGet: { path: /readyz/replicas, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 17280
          # The default timeout of a second would take a busy node from its clients.
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
          # This probe also succeeds during recovery.
          livenessProbe:
            httpGet: { path: /livez, port: http, scheme: HTTPS }
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          # Cache sizes follow the memory limit.
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          # Without subPath, so that a renewed certificate reaches the running node.
          volumeMounts:
            - { name: data, mountPath: /var/lib/tidelog }
            - { name: secrets, mountPath: /etc/tidelog/secrets, readOnly: true }
      volumes:
        - name: secrets
          secret: { secretName: "tidelog" }
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        volumeMode: Filesystem
        resources:
          requests: { storage: 100Gi }
---
# Only the nodes reach each other's peer port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "tidelog"
spec:
  podSelector:
    matchLabels: { app: "tidelog" }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: { app: "tidelog" }
    - ports:
        - { port: 9092, protocol: TCP }
        - { port: 8080, protocol: TCP }
        - { port: 9404, protocol: TCP }
---
# With one node away at a time, a record with three replicas still has two.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "tidelog"
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: "tidelog" }
