# Written by k8s/generator/generate.py. Do not edit.

# The number of nodes.
replicas: 3

image:
  # The image, with the registry that you pushed it to.
  repository: "streambus"
  # The image's tag.
  tag: "0.6.0"
  # When to pull it.
  pullPolicy: "IfNotPresent"

# Secrets for the registry, as in a Pod.
imagePullSecrets: []

# The name of the StatefulSet and the client Service. Empty takes it from the release.
fullnameOverride: ""

# The DNS domain of the Kubernetes cluster.
clusterDomain: "cluster.local"

# Any broker setting, by section, as in `{topics: {retention_ms: 3d}}`.
settings: {}

# Whether a Pod checks the settings before Helm changes anything.
checkSettings: true

# Whether a Pod refuses an unsafe rollback to this revision.
checkRollback: true

# Each node's resources. It gets one core for each requested CPU, rounded up.
resources: {"requests": {"cpu": "1", "memory": "2Gi"}, "limits": {"memory": "2Gi"}}

storage:
  # The size of each node's volume: a whole number with `Gi`, `Ti`, `G` or `T`.
  size: "20Gi"
  # The storage class. Empty takes the default one.
  className: ""

listeners:
  client:
    # The port for clients inside Kubernetes.
    port: 9092
    # What these clients see as a broker. Cores keep the ports 1,000 to 1,255 above the client port.
    advertise: "core"
  registry:
    # Whether the schema registry has the port 8081. Without `auth`, every client may register schemas.
    enabled: true
  # Whether nodes listen on IPv6 too. Pods without IPv4 need it.
  ipv6: false

service:
  # Whether the client Service sends all connections of one address to one node.
  sessionAffinity: "None"
  # How long it remembers that node after the last new connection.
  sessionAffinitySeconds: 10800

external:
  # Whether each Pod gets a Service for clients outside Kubernetes.
  enabled: false
  # The type of these Services.
  type: "LoadBalancer"
  # Nodes advertise POD.DOMAIN. With `NodePort`, empty advertises the address of the Pod's machine.
  domain: ""
  # The port of the listener and of each balancer.
  port: 9094
  # With `NodePort`, node N has this port plus N. It ends in 0, and serves up to 10 nodes.
  firstNodePort: 31090
  # Annotations of these Services.
  annotations: {}
  # The networks that balancers admit, as in `192.0.2.0/24`. Empty admits all. Not for `NodePort`.
  sourceRanges: []
  # Whether external access may go without TLS or logins.
  allowInsecure: false

tls:
  # Whether clients, nodes and the admin port use TLS.
  enabled: false
  # A Secret with `tls.crt`, `tls.key` and `ca.crt`.
  secretName: ""
  # A regular expression for the subjects of certificates that may act as nodes.
  nodeSubjects: "CN=[^,]*,OU=StreamBus nodes"
  certManager:
    # An issuer of cert-manager, which then writes the Secret.
    issuerName: ""
    # The kind of that issuer.
    issuerKind: "Issuer"
    # The API group of that issuer.
    issuerGroup: "cert-manager.io"

auth:
  # Whether clients must log in with SASL.
  enabled: false
  # The SASL mechanisms.
  mechanisms: ["SCRAM-SHA-256", "SCRAM-SHA-512"]
  # Whether requests then need an ACL.
  authorize: true
  # The name of the first admin.
  adminUser: "admin"
  # A Secret with that admin's `password`.
  adminSecret: ""
  # A Secret with a `keytab`, and optionally `krb5.conf`. It adds `GSSAPI`.
  kerberosSecret: ""
  # A Secret with the `key` of delegation tokens. It turns them on.
  delegationTokenSecret: ""

tracing:
  # Where spans go.
  exporter: "off"
  # The collector's URL.
  endpoint: ""
  # Which requests are traced.
  sampler: "ratio"
  # The share that is traced.
  ratio: 0.01

profiling:
  # Whether nodes serve profiles to admins, through the profiling Service.
  enabled: false

probes:
  startup:
    # The time between two startup probes.
    periodSeconds: 2
    # The time that the node has to answer.
    timeoutSeconds: 5
    # Failures in a row that restart a node whose admin port has not opened.
    failureThreshold: 150
  liveness:
    # The time between two liveness probes.
    periodSeconds: 10
    # The time that the node has to answer.
    timeoutSeconds: 5
    # Failures in a row that restart a node with a stalled core.
    failureThreshold: 6
  readiness:
    # The time between two readiness probes.
    periodSeconds: 2
    # The time that the node has to answer.
    timeoutSeconds: 5
    # Failures in a row that take a node out of the client Service.
    failureThreshold: 3
    # Successes in a row that make a node ready. They give it time to catch up before the next one stops.
    successThreshold: 10

# The time that a node has to stop.
terminationGracePeriodSeconds: 60

# Whether nodes get a machine each.
antiAffinity: "preferred"

zones:
  # Whether nodes are spread evenly over zones.
  spread: "preferred"
  # Whether a node's zone is its rack. It needs Kubernetes 1.35.
  asRacks: false
  # Whether `asRacks` is refused on an earlier Kubernetes.
  checkVersion: true

# The Pods' affinity. A `podAntiAffinity` in it replaces `antiAffinity`.
affinity: {}

# The Pods' tolerations.
tolerations: []

# The labels of the machines that may run nodes.
nodeSelector: {}

# The Pods' priority class.
priorityClassName: ""

# Further annotations of the Pods. A change restarts the nodes.
podAnnotations: {}

# Further labels of the Pods.
podLabels: {}

# Further variables of the broker, as in a container.
env: []

# The user and group. 0 leaves them to the platform.
runAsUser: 65532

# The machines' profile for io_uring. Empty takes the runtime's.
seccompProfile: ""

networkPolicy:
  # Whether a NetworkPolicy admits only the nodes to port 9093, and everybody to the other ports.
  closeNodePort: true
  # Whether a stricter policy replaces it: only the peers below connect.
  enabled: false
  # Who may use the client ports.
  clients: [{"podSelector": {}}]
  # Who may use the admin port.
  admins: [{"podSelector": {}}]

monitoring:
  # Whether a ServiceMonitor scrapes the nodes.
  serviceMonitor: false
  # Whether a PodMonitor scrapes them instead.
  podMonitor: false
  # A Secret with the `token` that shows a scrape all series under ACLs. Without it, the chart makes one.
  tokenSecret: ""
  # Whether a PrometheusRule holds the alerts.
  alerts: false
  # The time between two scrapes.
  interval: "15s"
  # Labels by which your Prometheus selects these objects.
  labels: {}

autoscaling:
  # Whether nodes are added when CPUs are busy. None is ever removed.
  enabled: false
  # The most nodes.
  maxReplicas: 9
  # The share of the requested CPUs above which a node is added.
  cpuPercent: 70

# The decommissioned nodes that a lower `replicas` may stop.
decommissioned: []
