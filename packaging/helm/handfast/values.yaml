# The image with its tag or digest, such as registry.example.org/handfast:TAG. Required.
image: ""
imagePullPolicy: IfNotPresent
# Names of Secrets.
imagePullSecrets: []

# The name of an existing Secret, which is mounted at /run/secrets/handfast. Required. Its keys:
#   cluster-secret  at least 32 random bytes, by which the members recognise each other
#   admin-key       the key of the first administrator: hfk_ and 64 hexadecimal digits
# It may also have the keys of the users in the definitions.
existingSecret: ""

# The name of the first administrator.
firstUser: admin

# The number of members: 1, 3, 5 or 7. Kubernetes refuses to change it after the installation.
members: 3

# The name of the queue manager, by which remotes know it. It cannot be changed later. Default: the StatefulSet's name.
queueManagerName: ""

# The text of a definitions file: helm install --set-file definitions=FILE. A change restarts the members one by one.
definitions: ""

# The name of an existing Secret with the passwords of resources and the keys of remotes. Each key is the name of a
# resource or remote, and its value is the URL with the password.
resourceSecret: ""

# The name of an existing Secret of the type kubernetes.io/tls. Its certificate must cover the names that the chart's
# notes print. Default: certificates from the built-in CA.
tlsSecret: ""

# The name of an existing Secret whose key ca.crt has the CA by which triggers, backups and Prometheus verify the members.
# Default: tlsSecret.
caSecret: ""

# For triggers and backups, in place of caSecret: the fingerprint of the built-in CA, sha256:..., which the members print
# when they start.
caFingerprint: ""

# A Deployment for each trigger: helm install --set-file triggers.NAME.file=FILE. Only `file` is required:
#   orders:
#     file: ""            the text of the trigger file; a change restarts the trigger
#     key: trigger-key    the key of existingSecret that has the key of the trigger's user
#     tokenAudience: ""   in place of a key, the trigger shows a token of its service account with this audience
#     serviceAccount: ""  the name of an existing service account; default: that of the members
#     replicas: 1         more than one replica or worker keeps only the order of each key
#     workers: 1
#     env: {}             further variables, such as OTEL_EXPORTER_OTLP_ENDPOINT
#     envSecret: ""       a Secret with further variables, such as that of a password_env
#     podAnnotations: {}
#     resources: {requests: {cpu: 100m, memory: 64Mi}}
# A trigger has the members' image, resourceSecret, volumes and volumeMounts, unless it sets its own.
triggers: {}

backup:
  # The name of an existing PersistentVolumeClaim, into which a CronJob then writes archives.
  claimName: ""
  schedule: "0 2 * * *"
  timeZone: Etc/UTC
  # The number of archives to keep.
  keep: 7
  # The key of existingSecret that has an administrator's key.
  key: admin-key
  # Whether archives include the built-in CA with its private key, so that its fingerprint survives a restore.
  withCa: false
  podAnnotations: {}
  resources:
    requests:
      cpu: 100m
      memory: 128Mi

# The name of an archive in backup.claimName, which a Job restores into a new volume. No member runs while this is set.
restore: ""

# A PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  # The key of existingSecret that has the key of a user with GetProperties.
  key: prometheus-key
  # The labels by which your Prometheus selects monitors.
  labels: {}

# The service account of all pods, which need no permission in Kubernetes.
serviceAccount:
  create: false
  # Default: the StatefulSet's name with `create`, and otherwise the namespace's default account.
  name: ""
  annotations: {}

# Whether the members get a token of their service account, with which they fetch the signing keys of Kubernetes. An
# issuer for this cluster needs it if the API server refuses anonymous requests, as on k3s and Talos.
discoveryToken: false

# Further names by which clients reach the members, such as that of a load balancer.
hostNames: []

# Further variables, such as HANDFAST_MAX_STORED: 5GiB. Pods with IPv6 need HANDFAST_LISTEN: "[::]:1801".
env: {}

# Further volumes of the members, such as a database's CA, and where they are mounted.
volumes: []
volumeMounts: []

storage:
  size: 10Gi
  # Default: the cluster's default class. It must honour fsync, and keep inode numbers.
  className: ""

service:
  type: ClusterIP
  annotations: {}

resources:
  requests:
    cpu: 500m
    memory: 512Mi

# "required" never puts two members on one node. "preferred" does if there are too few nodes.
antiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

# On OpenShift, which assigns them, set the three ids to null.
podSecurityContext:
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001

clusterDomain: cluster.local
