# The number of pods. Before you lower it, remove the nodes with the highest numbers from the cluster.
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
  # Instead of both: a Secret whose key "secrets.conf" has the directives requirepass and cluster-secret.
  existingSecret: ''

# Further directives, in the syntax of redis.conf. A change restarts the pods one by one.
config: ''

storage:
  size: 20Gi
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
# this release. Without it, a change takes effect only in the pods that you evict.
updater:
  enabled: true
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      memory: 256Mi

podAnnotations: {}
nodeSelector: {}
tolerations: []

# For example, to mount the certificates that "config" names.
extraVolumes: []
extraVolumeMounts: []
