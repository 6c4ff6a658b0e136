# The image, such as NAME:0.16.0. It is the only required value, and must not be older than the chart.
image: ""
imagePullSecrets: []

# The beginning of all object names, written RELEASE below. Empty: the name of the release, followed by -mq in a subchart.
# Changing it creates a new, empty cluster.
fullnameOverride: ""

# The number of brokers. To reduce it, follow the steps that `helm upgrade` prints.
replicas: 3

# A broker sizes itself for its memory limit.
resources:
  requests: {cpu: "1", memory: 4Gi}
  limits: {memory: 4Gi}

# The volume of each broker. Kubernetes does not let an upgrade change these values.
storage:
  size: 100Gi
  # Empty: the default storage class.
  className: ""

placement:
  # "required" puts each broker on its own node. "preferred" also runs on a single node, for development.
  separateNodes: required
  # Whether each broker's rack is the zone of its node, so that replicas are spread over the zones. Kubernetes must copy the
  # label topology.kubernetes.io/zone to pods, which it does by default from 1.35.
  zonesAsRacks: false
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

tls:
  # generated:    the chart creates a CA once, and each pod issues its own certificate when it starts.
  # cert-manager: the chart requests a certificate for each broker from `issuerRef`.
  # secrets:      the secrets RELEASE-1, RELEASE-2 and so on exist, each with ca.crt, tls.crt and tls.key.
  source: generated
  # For example {name: mq-ca, kind: Issuer}. It must be a private CA: it has to provide ca.crt, and to allow URI names.
  issuerRef: {}
  # Further host names and IP addresses for the certificates.
  extraHosts: []
clusterDomain: cluster.local

# A secret whose key admin.password has the initial password of the user "admin". Empty: the chart creates RELEASE-admin.
adminSecret: ""

# Kafka access from outside the Kubernetes cluster, on port 9094, with TLS and a login.
externalKafka:
  # Broker N advertises RELEASE-N.DOMAIN. Point that name to the load balancer RELEASE-N-external. Empty: no access.
  domain: ""
  annotations: {}
  # The networks of the clients. Empty: all.
  sourceRanges: []

state:
  # The contents of a state file or of RabbitMQ definitions; use --set-file. A change restarts the brokers one by one.
  file: ""
  # A secret whose keys the file can name as password_file = "/passwords/KEY".
  passwordSecret: ""

backups:
  # The object store, such as s3://BUCKET/PREFIX?region=NAME. Empty: none.
  url: ""
  # A secret whose keys are the store's variables, such as AWS_ACCESS_KEY_ID.
  credentialsSecret: ""
  # A config map whose key ca.crt has the CAs for an HTTPS store, since the image contains none.
  caConfigMap: ""
  # The schedule. A job sets it when it or the image changes. If `every` is empty, the schedule is left as it is.
  every: 5m
  keep: 7d
  # A secret whose keys tls.crt and tls.key are an administrator's client certificate, for that job. Empty: the chart obtains one
  # for "admin". With tls.source=secrets or tls.user_rules it cannot, so set this value or leave `every` empty.
  certificateSecret: ""

# The brokers' service account, to which a cloud role for the object store is bound. Such a role also needs
# config: {store.machine_credentials: true}, and on Azure podLabels: {azure.workload.identity/use: "true"}.
serviceAccount:
  create: false
  # Empty: RELEASE if the chart creates the account, and otherwise the namespace's default account.
  name: ""
  # For example {eks.amazonaws.com/role-arn: ARN}.
  annotations: {}

# Further volumes of the brokers' pods, and their mounts in the container mqd, as in a pod's specification.
extraVolumes: []
extraVolumeMounts: []

# Objects for the Prometheus operator.
prometheus:
  serviceMonitor: false
  # A secret with the keys username and password, of a user who may describe the cluster.
  loginSecret: ""
  rules: false
  # The labels by which your Prometheus selects monitors and rules.
  labels: {}

# Whether only brokers and pods with the label mq-client=true may connect.
networkPolicy: true

# Further broker configuration, such as {limits.connections_max: 20000}.
config: {}
podAnnotations: {}
podLabels: {}
