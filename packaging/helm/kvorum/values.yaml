# The number of pods. If you lower it, a Job first removes the surplus nodes from the cluster, and deletes their volume claims.
nodes: 3

# The number of copies of each key. It is read when the cluster is founded.
replicationFactor: 3

image:
  # Build the image from packaging/container/Containerfile, push it to a registry of yours, and name it here.
  repository: localhost/kvorum
  # The default is the chart's appVersion.
  tag: ''
  pullPolicy: IfNotPresent
imagePullSecrets: []

auth:
  # The password of the user "default", and the secret with which the nodes authenticate each other. An empty one
  # is generated at the first install and kept by upgrades. Set both if you only render the chart, as Argo CD does.
  password: ''
  clusterSecret: ''
  # While you change them: the values before, which stay valid. docs/install.md has the steps.
  previousPassword: ''
  previousClusterSecret: ''
  # Instead of all these: a Secret whose key "secrets.conf" has the directives requirepass and cluster-secret.
  existingSecret: ''

# The nodes act as one Redis, which applications that use the Service need; see docs/load-balancers.md. Redis Cluster
# clients must then connect to the port 11379 of the pods.
emulateStandalone: false

# The processes in each pod, or "auto" for one for each core. To return to one process, set 1.
shards: null

# It opens the port 26379, and implies emulateStandalone. With TLS, Sentinel clients use the port 6379 instead.
sentinel:
  enabled: false
  masterName: mymaster

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. Clients and nodes then use only TLS, at the same
  # ports. The certificate must be valid for servers and for clients. Renewing it needs no restart.
  existingSecret: ''
  # Whether clients need a certificate of the same authority.
  authClients: false

# Further directives, in the syntax of redis.conf. A change restarts the pods one by one.
config: ''

storage:
  # If you raise it, the updater grows the volumes. Their class must allow that.
  size: 20Gi
  # If you only render the chart, as Argo CD does, put the size of the first install here before you raise "size".
  firstSize: ''
  # The default is the Kubernetes cluster's default class.
  className: ''

# A node uses half of the memory limit, but at most 1 GiB. To use more, set memory-budget in "config".
resources:
  requests:
    cpu: '1'
    memory: 2Gi
  limits:
    memory: 2Gi

zones:
  # The pod label that names the zone, which becomes the node's rack. Kubernetes 1.35 and newer copy it from the machine.
  label: topology.kubernetes.io/zone
  # DoNotSchedule keeps a pod pending instead of spreading the pods unevenly over the zones.
  whenUnsatisfiable: ScheduleAnyway

# Two pods on one machine could fail together and take a majority with them. Turn this off only for a test.
onePodPerMachine: true

# The updater replaces outdated pods one at a time, and never while another pod is down. It may read and evict the pods of
# this release, and grow their volumes. Turning it off also turns off the Job that runs before an upgrade, so the chart needs no
# roles. You must then evict pods, grow volumes, remove nodes and stop archiving yourself.
updater:
  enabled: true
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      memory: 256Mi

# The updater stops the next pod only when the others have been ready for this long.
minReadySeconds: 30

backup:
  # Where backups and the archive go: s3://BUCKET/FOLDER, or else the folder "kvorum" in a volume claim. Several pods mount the claim.
  bucket: ''
  existingClaim: ''
  # When to take a snapshot, in the syntax of cron, and how many to keep. Empty: never, and all.
  schedule: ''
  keep: 14
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID; or an account with a role for the bucket.
  envSecret: ''
  serviceAccountName: ''
  # A Secret whose key "key" encrypts the backups.
  encryptionSecret: ''
  # Further flags of "kvorum backup", and those of "kvorum restore", such as [--at, latest].
  flags: []
  restoreFlags: []

# It archives every write in the place that "backup" names, so that any moment can be restored.
archiver:
  enabled: false
  keep: 7d

# The pods that back up, archive, restore and remove nodes.
tools:
  # A Secret with the keys "user" and "password". By default they log in as "default", with the password of "auth".
  existingSecret: ''
  resources:
    requests:
      cpu: 100m
      memory: 256Mi

# These need the Prometheus Operator.
monitoring:
  serviceMonitor: false
  # The alerts of monitoring/alerts.yml cover all clusters that Prometheus scrapes, so one release is enough.
  alerts: false
  # The labels by which your Prometheus selects both.
  labels: {}

# It admits only the release's own pods to the bus. The lists are peers as in a NetworkPolicy's "from".
networkPolicy:
  enabled: false
  # The default is every pod of the namespace.
  clients: []
  # Who may read the metrics. The default is every pod of every namespace.
  monitors: []

podAnnotations: {}
nodeSelector: {}
tolerations: []

# For the nodes, for example to mount files that "config" names. The pods of the tools get those that hold the files for TLS.
extraVolumes: []
extraVolumeMounts: []
