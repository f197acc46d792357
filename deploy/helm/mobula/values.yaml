# docs/deploy/helm.md explains these values. values.schema.json refuses all others.

# Every pod runs this image, so that all nodes have the same Python packages. `make image` builds mobula:dev.
image:
  repository: mobula
  tag: dev
  pullPolicy: IfNotPresent
  pullSecrets: []

# The name of a Secret with the keys "token" and "server-secret". Without it, the chart generates one.
existingSecret: ""

# The name of an existing service account, whose token the pods then get. Without it, they get none.
serviceAccountName: ""

# The user of the image, which must not be root.
user: 1000

clusterDomain: cluster.local

# How long a pod that is being deleted may take to move its work away.
drainTimeoutSeconds: 60

# How long nodes keep their work during an outage. The work of a lost machine is recovered after that time.
leaseSeconds: 30

servers:
  # Three servers survive the loss of one.
  replicas: 3
  # The CPUs that tasks may use. With 0, tasks run on members. The entrypoints of jobs still run here.
  cpus: 0
  resources:
    requests:
      cpu: 500m
      memory: 2Gi
    limits:
      memory: 2Gi
  storage:
    size: 10Gi
    # Empty means the default class.
    className: ""

# Each group of members is a Deployment. To remove this group, set `workers: null`.
#
# The servers and each group also take: env, envFrom, volumes, volumeMounts, nodeSelector, tolerations, affinity,
# priorityClassName, podAnnotations, and extraArgs for `mobula up` or `mobula join`.
groups:
  workers:
    replicas: 2
    cpus: 1
    resources:
      requests:
        cpu: 1
        memory: 4Gi
      limits:
        memory: 4Gi

networkPolicy:
  enabled: true
  # Who may connect to the HTTP port, as the `from` of a NetworkPolicy. The default is every pod of the namespace.
  clients:
    - podSelector: {}
  # Further ingress rules for all pods, such as for Prometheus (port 8080) or Serve (port 8000).
  extraIngress: []
