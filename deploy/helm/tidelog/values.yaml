# The reference for this chart. docs/kubernetes.md says how to install it.

# Required: the Dockerfile's image in your registry, with its tag.
image: ""
# As in a pod: [{ name: registry-login }]
imagePullSecrets: []

# The name of the StatefulSet and its Service, and NAME below. The default is the release's name. It cannot change later.
name: ""

# 1, or 3 and more. The first three pods found the cluster, and further ones join it.
# Drain a node before you lower this, and never lower a cluster below 3. One node can grow into a cluster.
replicas: 3

# Keeps everything in `store`, so the pods need no persistent volumes (docs/diskless.md). It cannot change later.
stateless: false

# The bucket for tiered storage or stateless nodes (docs/object-storage.md), as in s3://BUCKET/PREFIX?region=REGION&credentials=file
#   credentials=file           the key `credentials` of `secret`, in the format of ~/.aws/credentials
#   credentials=web-identity   IAM roles for service accounts, with `serviceAccountName`
#   credentials=container      EKS Pod Identity, with `serviceAccountName`
store: ""

# Kubernetes refuses a change to these in a StatefulSet with volumes. To get more space, enlarge each claim.
volume:
  # The default is 100Gi, or 10Gi of ephemeral storage for a stateless node's cache.
  size: ""
  storageClass: ""

# A Secret that you create; the default is NAME. The chart generates no password, so no upgrade can replace one.
#   cluster-secret                      at least 16 random characters that the nodes share
#   first-user                          NAME:PASSWORD of the super user
#   authority.pem, node.pem, node.key   the CA, certificate and key, unless `tls` names another source
secret: ""

# The nodes reload a renewed certificate without a restart. They present it to each other too, so it must allow client authentication.
tls:
  # A cert-manager issuer, as in { name: private-ca, kind: ClusterIssuer }. The chart then requests the Secret NAME-tls.
  # The issuer must sign with a lasting private CA and fill in ca.crt. ACME issuers refuse the names of pods, and with a SelfSigned
  # issuer, each renewal changes what nodes and clients must trust.
  issuerRef: {}
  # Or a Secret of yours with tls.crt, tls.key and ca.crt.
  secret: ""

# Makes each pod's zone its rack, and spreads the pods evenly over the zones. A pod that does not learn its zone refuses to start.
# A volume stays in its zone: if existing volumes are spread unevenly, a pod remains Pending.
zones:
  enabled: false
  # With fewer zones than this, each gets only one pod, and the other pods remain Pending.
  minimum: 3
  # From 1.35 on, Kubernetes copies the label topology.kubernetes.io/zone from the machine to the pod.
  # For an earlier version, turn this check off and have an admission webhook copy the label.
  checkVersion: true

# Serves the whole cluster at one address, through the Service NAME-external ("One address" in docs/cluster.md).
oneAddress:
  # The DNS name that you point at that Service. The certificate must contain it.
  host: ""
  port: 9092
  # Also publishes port 8080: the console, tidelog/queue, the schema registry and `tidelog cluster health`.
  http: false
  # LoadBalancer, or ClusterIP behind a TCP proxy of yours. Most clouds make a load balancer public unless an annotation says otherwise.
  type: LoadBalancer
  annotations: {}
  loadBalancerSourceRanges: []

# For the Prometheus operator.
podMonitor:
  enabled: false
  # A Secret with the `username` and `password` of a user with Describe on the cluster. The default is NAME-metrics.
  secret: ""
  # What your Prometheus selects monitors by, as in { release: kube-prometheus-stack }.
  labels: {}

# Copies topics from another cluster (docs/links.md). The command ends when all its topics are promoted; disable it then.
link:
  enabled: false
  topics: .*
  # A Secret with source.properties, target.properties and the certificates that these name, which appear in /etc/tidelog/link.
  # The default is NAME-link.
  secret: ""
  resources:
    requests: { cpu: 250m, memory: 512Mi }
    limits: { memory: 512Mi }

# Broker configs (docs/configs.md), as in { num.partitions: 6 }.
config: {}
# Further variables, as in a container: [{ name: TIDELOG_LOG_LEVEL, value: debug }]
env: []

# Cache sizes follow the memory limit.
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 1Gi }

# OpenShift assigns the user and group IDs, so the pods ask for none there, and for 1000 elsewhere.
# `auto` asks the cluster, which `helm template` cannot do: set true for it.
openShift: auto

clusterDomain: cluster.local
serviceAccountName: ""
priorityClassName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
