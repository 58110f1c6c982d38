# See docs/guides/kubernetes.md.

image:
  # Required: an image that you have built from config/container/Containerfile.
  repository: ""
  # Defaults to the chart's version. To pin a digest, use TAG@sha256:...
  tag: ""
  pullPolicy: IfNotPresent
  # For example: [{ name: registry }]
  pullSecrets: []

# 1, 3, 5, 7 or 9. Remove members before you lower either number, and never use kubectl scale.
voters: 3
# At most 9. Their Service is NAME-replica.
readReplicas: 0

# Of a node. The limit is its memory budget.
resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 2Gi }
# Of the sidecar and the jobs.
toolResources:
  requests: { cpu: 50m, memory: 80Mi }
  limits: { memory: 256Mi }

# Kubernetes refuses to change these in an upgrade. Enlarge the PersistentVolumeClaims themselves.
storage:
  size: 10Gi
  # Empty selects the default class.
  className: ""
  # Prefer ReadWriteOncePod if the driver supports it.
  accessMode: ReadWriteOnce

# Settings of all nodes, as in node.yaml. For example: { db: { maxRows: 100000 } }
# They go into a ConfigMap. Set one that holds a secret with extraEnv, from a Secret.
settings: {}

# Entries of the auth file. Each user gets a Secret NAME-USER, with url, ca.crt and token.
users:
  app:
    perms: [query, execute, transaction]
    # For example: tables: { read: [orders], write: [orders], views: [customer_country], schema: true }
# From 1h to 366d. A token is replaced after a third of it, and stays valid to the end.
tokenLifetime: 366d

certificates:
  # Use your own Secrets, NAME-https and POD-peer, in place of the built-in CAs.
  supplied: false
  # From 6m to 825d. A certificate is renewed after a third of it.
  lifetime: 90d
  # Further names and addresses for the HTTPS certificate, such as that of a load balancer.
  hosts: []

backups:
  # A store file without credentials (docs/guides/backups.md). An install needs it, or `none`.
  store: {}
  # Run without backups for as long as `store` is empty.
  none: false
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # The CA of the endpoint as PEM, if it is a private one.
  ca: ""
  interval: 6h
  # If not set: 7d, or the longer period that the store has recorded.
  # keepFor: 30d
  # Restore the store's newest state when all volumes are empty.
  rebuild: true
  # NetworkPolicy rules that lead to the store. By default, the endpoint's port at any address.
  egress: []

monitoring:
  # Both need the Prometheus operator. The alerts for the CronJob also need kube-state-metrics.
  podMonitor: false
  prometheusRule: false
  # The labels by which your Prometheus selects them.
  labels: {}

networkPolicy:
  enabled: true
  # The NetworkPolicy peers that may reach the API, including Prometheus. By default, anyone.
  clients: []
  # Further rules, for a webhook or an issuer of JSON Web Tokens.
  egress: []

service:
  type: ClusterIP
  # For NodePort and LoadBalancer. With Cluster, clients appear under the addresses of your machines,
  # so allow_from and the limits for each address cannot tell them apart. Local keeps their addresses.
  externalTrafficPolicy: Cluster
  # For LoadBalancer: the CIDR ranges that may connect. By default, anyone.
  loadBalancerSourceRanges: []
  annotations: {}

# NAME is the release's name, followed by -stockade unless it contains that word.
fullnameOverride: ""
clusterDomain: cluster.local

# Of the nodes and the jobs. Set the IDs to null where the platform assigns them.
podSecurityContext: { runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001 }
nodeSelector: {}
tolerations: []

# Of the nodes. The account needs no Kubernetes permissions, but may give access to the store.
serviceAccountName: ""
priorityClassName: ""
podAnnotations: {}
podLabels: {}
affinity: {}
# By default, pods prefer different machines.
topologySpreadConstraints: []

# Of a node's container, for example for the key of encrypted backups. Mount keys with mode 0440.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
