# The reference for this chart. docs/kubernetes.md says how to install it.

# Required: the Dockerfile's image in your registry, with its tag.
image: ""
# As in a pod: [{ name: registry-login }]
imagePullSecrets: []

# The name of the StatefulSet and its Service, and NAME below. The default is the release's name. It cannot change later.
name: ""

# 1, or 3 and more. The first three pods found the cluster, and further ones join it.
# Drain a node before you lower this. One node can grow into a cluster, but a cluster keeps at least 3.
replicas: 3

# A pod remains Pending instead of sharing a machine with another. Draining a machine then needs a spare one, or leaves a pod down.
onePodPerMachine: false

# How long a pod that is told to stop serves on while another is away. Its grace period is a minute longer.
stopWaitSeconds: 300

# Each turns a check off. Set it for one upgrade only.
allow:
  scaleDownWithoutDrain: false
  upgradeWithPodDown: false

# What `tidelog apply` creates or changes after each install and upgrade (docs/apply.md). Quote names like "no" and "007".
apply:
  # As in [{ name: orders, partitions: 12, configs: { retention.ms: 604800000 } }]
  topics: []
  # As in [{ name: shop, passwordFile: /etc/tidelog/users/shop }]
  users: []
  acls: []
  quotas: []
  # A Secret of yours with passwords. Its keys appear in /etc/tidelog/users.
  secret: ""
  # The risky changes that it may make, as in [more-partitions]. Any other risky change refuses the upgrade before it begins.
  allow: []

# Keeps everything in `store`, so the pods need no persistent volumes (docs/diskless.md). It cannot change later.
stateless: false

# The bucket for tiered storage or stateless nodes (docs/object-storage.md), as in s3://BUCKET/PREFIX?region=REGION&credentials=file
#   credentials=file                the key `credentials` of `secret`, in the format of ~/.aws/credentials
#   credentials=web-identity        IAM roles for service accounts, with `serviceAccountName`
#   credentials=container           EKS Pod Identity, with `serviceAccountName`
#   credentials=google-metadata     GKE's workload identity, with `serviceAccountName`
#   credentials=google-file         the key `credentials` of `secret`, with a service account's key
# Or a container of Azure, as in azure://ACCOUNT/CONTAINER/PREFIX?credentials=workload-identity
#   credentials=workload-identity   with `serviceAccountName`; the chart labels the pods for it
#   credentials=managed-identity    the identity of the machines; set AZURE_CLIENT_ID in `env` if they have several
#   without credentials=            AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN in `env`, with a secretKeyRef
store: ""

# A new name for each rollback of all volumes to snapshots. It acts once, and may stay. See "Roll back to volume snapshots" in docs/kubernetes.md.
rolledBack: ""

# Kubernetes refuses a change to these in a StatefulSet with volumes. See "Grow a volume" in docs/kubernetes.md.
volume:
  # The default is 100Gi, or 10Gi of ephemeral storage for a stateless node's cache.
  size: ""
  storageClass: ""

# A Secret that you create. Without this value the Secret is NAME, which Helm generates if it is missing, except with
# credentials=file or google-file in `store`. No upgrade or uninstall changes it.
#   cluster-secret                      at least 16 random characters that the nodes share
#   first-user                          NAME:PASSWORD of the super user
#   authority.pem, node.pem, node.key   optional: the CA, certificate and key
secret: ""

# The nodes reload a renewed certificate without a restart. They present it to each other too, so it must allow client authentication.
tls:
  # A cert-manager issuer, as in { name: private-ca, kind: ClusterIssuer }. The chart then requests the Secret NAME-tls.
  # The issuer must sign with a lasting private CA and fill in ca.crt. ACME issuers refuse the names of pods, and with a SelfSigned
  # issuer, each renewal changes what nodes and clients must trust.
  issuerRef: {}
  # Or a Secret of yours with tls.crt, tls.key and ca.crt.
  secret: ""
  # Without any certificate, Helm generates NAME-generated-ca for ten years, and NAME-generated-tls for two. An upgrade renews the
  # latter if it is a month old, needs other names, or this number has changed.
  renewal: 0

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

# An Ingress for the console and the HTTP API. Its controller must use HTTPS towards the pods. The chart tells ingress-nginx so;
# other controllers need an annotation of theirs on the Ingress or the Service.
ingress:
  host: ""
  className: ""
  # The certificate for `host`. The default is the controller's.
  tlsSecret: ""
  annotations: {}
  serviceAnnotations: {}

# Lets only the nodes reach each other's peer port, and every pod reach the other ports.
networkPolicy:
  enabled: true
  # Further rules, as under `ingress` in a NetworkPolicy.
  extraIngress: []

# The alert rules as a PrometheusRule, with the labels that your Prometheus selects rules by. They cover all clusters that it
# scrapes, so enable them in one release only.
alerts:
  enabled: false
  labels: {}

# The dashboard as a ConfigMap for Grafana's sidecar. The default labels are { grafana_dashboard: "1" }.
dashboard:
  enabled: false
  labels: {}

# For the Prometheus operator.
podMonitor:
  enabled: false
  # A Secret with the `username` and `password` of a user with Describe on the cluster. The default is NAME-metrics.
  secret: ""
  # What your Prometheus selects monitors by, as in { release: kube-prometheus-stack }.
  labels: {}

# A CronJob that backs up all nodes into one set (docs/kubernetes.md).
backup:
  # As in "0 * * * *". Without it, there is no CronJob.
  schedule: ""
  # Your PersistentVolumeClaim for the sets, which appears in /backups.
  claim: ""
  # How many complete sets are kept.
  keep: 24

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

# Broker configs (docs/configs.md), as in { num.partitions: 6 }. The chart sets tidelog.erase.within.ms to a day, unless you do.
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
# As in a pod. The chart adds its own term, which keeps the pods apart.
affinity: {}
# As in a pod and its container. The data volume is named `data`.
initContainers: []
extraVolumes: []
extraVolumeMounts: []

# The pods of `apply`, `backup`, `helm test` and the checks before an upgrade. A sidecar that never exits keeps them from finishing.
jobs:
  # Makes Helm print what the Jobs log. Leave it off under Flux, whose helm-controller crashes on it (1.6.3).
  printLogs: false
  podAnnotations: {}
  # As in { sidecar.istio.io/inject: "false" }
  podLabels: {}
  # The default is 50m of CPU and 256Mi of memory, or 512Mi for a backup.
  resources: {}
