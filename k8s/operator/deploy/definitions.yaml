# Written by k8s/generator/generate.py. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: streambusclusters.streambus.io
spec:
  group: streambus.io
  scope: Namespaced
  names:
    kind: StreamBusCluster
    plural: streambusclusters
    shortNames:
    - sbcluster
    categories:
    - streambus
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
      scale:
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
    additionalPrinterColumns:
    - name: Nodes
      type: string
      jsonPath: .status.readyReplicas
    - name: Tag
      type: string
      jsonPath: .spec.image.tag
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              replicas:
                type: integer
                minimum: 1
                maximum: 200
                description: The number of nodes.
                default: 3
              image:
                type: object
                properties:
                  repository:
                    type: string
                    minLength: 1
                    description: The image, with the registry that you pushed it to.
                    default: streambus
                  tag:
                    type: string
                    minLength: 1
                    description: The image's tag.
                    default: 0.6.0
                  pullPolicy:
                    type: string
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                    description: When to pull it.
                    default: IfNotPresent
                default: {}
              imagePullSecrets:
                type: array
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                description: Secrets for the registry, as in a Pod.
                default: []
              clusterDomain:
                type: string
                pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                minLength: 1
                description: The DNS domain of the Kubernetes cluster.
                default: cluster.local
              settings:
                type: object
                x-kubernetes-preserve-unknown-fields: true
                description: 'Any broker setting, by section, as in `{topics: {retention_ms: 3d}}`.'
                default: {}
              resources:
                type: object
                x-kubernetes-preserve-unknown-fields: true
                description: Each node's resources. It gets one core for each requested CPU, rounded up.
                default:
                  requests:
                    cpu: '1'
                    memory: 2Gi
                  limits:
                    memory: 2Gi
              storage:
                type: object
                properties:
                  size:
                    type: string
                    pattern: ^[1-9][0-9]{0,5}(Gi|Ti|G|T)$
                    description: 'The size of each node''s volume: a whole number with `Gi`, `Ti`, `G` or `T`.'
                    default: 20Gi
                  className:
                    type: string
                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                    description: The storage class. Empty takes the default one.
                    default: ''
                default: {}
              listeners:
                type: object
                properties:
                  client:
                    type: object
                    properties:
                      port:
                        type: integer
                        minimum: 1024
                        maximum: 64000
                        description: The port for clients inside Kubernetes.
                        default: 9092
                      advertise:
                        type: string
                        enum:
                        - core
                        - node
                        description: What these clients see as a broker. Cores keep the ports 1,000 to 1,255 above the client
                          port.
                        default: core
                    default: {}
                  registry:
                    type: object
                    properties:
                      enabled:
                        type: boolean
                        description: Whether the schema registry has the port 8081. Without `auth`, every client may register
                          schemas.
                        default: true
                    default: {}
                  ipv6:
                    type: boolean
                    description: Whether nodes listen on IPv6 too. Pods without IPv4 need it.
                    default: false
                default: {}
              service:
                type: object
                properties:
                  sessionAffinity:
                    type: string
                    enum:
                    - None
                    - ClientIP
                    description: Whether the client Service sends all connections of one address to one node.
                    default: None
                  sessionAffinitySeconds:
                    type: integer
                    minimum: 1
                    maximum: 86400
                    description: How long it remembers that node after the last new connection.
                    default: 10800
                default: {}
              external:
                type: object
                properties:
                  enabled:
                    type: boolean
                    description: Whether each Pod gets a Service for clients outside Kubernetes.
                    default: false
                  type:
                    type: string
                    enum:
                    - LoadBalancer
                    - NodePort
                    description: The type of these Services.
                    default: LoadBalancer
                  domain:
                    type: string
                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                    description: Nodes advertise POD.DOMAIN. With `NodePort`, empty advertises the address of the Pod's machine.
                    default: ''
                  port:
                    type: integer
                    minimum: 1024
                    maximum: 65535
                    description: The port of the listener and of each balancer.
                    default: 9094
                  firstNodePort:
                    type: integer
                    minimum: 1030
                    maximum: 65520
                    multipleOf: 10
                    description: With `NodePort`, node N has this port plus N. It ends in 0, and serves up to 10 nodes.
                    default: 31090
                  annotations:
                    type: object
                    additionalProperties:
                      type: string
                    description: Annotations of these Services.
                    default: {}
                  sourceRanges:
                    type: array
                    items:
                      type: string
                      minLength: 1
                    description: The networks that balancers admit, as in `192.0.2.0/24`. Empty admits all. Not for `NodePort`.
                    default: []
                  allowInsecure:
                    type: boolean
                    description: Whether external access may go without TLS or logins.
                    default: false
                default: {}
              tls:
                type: object
                properties:
                  enabled:
                    type: boolean
                    description: Whether clients, nodes and the admin port use TLS.
                    default: false
                  secretName:
                    type: string
                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                    description: A Secret with `tls.crt`, `tls.key` and `ca.crt`.
                    default: ''
                  nodeSubjects:
                    type: string
                    minLength: 1
                    description: A regular expression for the subjects of certificates that may act as nodes.
                    default: CN=[^,]*,OU=StreamBus nodes
                default: {}
              auth:
                type: object
                properties:
                  enabled:
                    type: boolean
                    description: Whether clients must log in with SASL.
                    default: false
                  mechanisms:
                    type: array
                    items:
                      type: string
                      enum:
                      - SCRAM-SHA-256
                      - SCRAM-SHA-512
                      - PLAIN
                      - OAUTHBEARER
                    minItems: 1
                    description: The SASL mechanisms.
                    default:
                    - SCRAM-SHA-256
                    - SCRAM-SHA-512
                  authorize:
                    type: boolean
                    description: Whether requests then need an ACL.
                    default: true
                  adminUser:
                    type: string
                    minLength: 1
                    description: The name of the first admin.
                    default: admin
                  adminSecret:
                    type: string
                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                    description: A Secret with that admin's `password`.
                    default: ''
                  kerberosSecret:
                    type: string
                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                    description: A Secret with a `keytab`, and optionally `krb5.conf`. It adds `GSSAPI`.
                    default: ''
                  delegationTokenSecret:
                    type: string
                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                    description: A Secret with the `key` of delegation tokens. It turns them on.
                    default: ''
                default: {}
              probes:
                type: object
                properties:
                  startup:
                    type: object
                    properties:
                      periodSeconds:
                        type: integer
                        minimum: 1
                        maximum: 3600
                        description: The time between two startup probes.
                        default: 2
                      timeoutSeconds:
                        type: integer
                        minimum: 1
                        maximum: 3600
                        description: The time that the node has to answer.
                        default: 5
                      failureThreshold:
                        type: integer
                        minimum: 1
                        maximum: 100000
                        description: Failures in a row that restart a node whose admin port has not opened.
                        default: 150
                    default: {}
                  liveness:
                    type: object
                    properties:
                      periodSeconds:
                        type: integer
                        minimum: 1
                        maximum: 3600
                        description: The time between two liveness probes.
                        default: 10
                      timeoutSeconds:
                        type: integer
                        minimum: 1
                        maximum: 3600
                        description: The time that the node has to answer.
                        default: 5
                      failureThreshold:
                        type: integer
                        minimum: 1
                        maximum: 100000
                        description: Failures in a row that restart a node with a stalled core.
                        default: 6
                    default: {}
                  readiness:
                    type: object
                    properties:
                      periodSeconds:
                        type: integer
                        minimum: 1
                        maximum: 3600
                        description: The time between two readiness probes.
                        default: 2
                      timeoutSeconds:
                        type: integer
                        minimum: 1
                        maximum: 3600
                        description: The time that the node has to answer.
                        default: 5
                      failureThreshold:
                        type: integer
                        minimum: 1
                        maximum: 100000
                        description: Failures in a row that take a node out of the client Service.
                        default: 3
                      successThreshold:
                        type: integer
                        minimum: 1
                        maximum: 100000
                        description: Successes in a row that make a node ready. They give it time to catch up before the next
                          one stops.
                        default: 10
                    default: {}
                default: {}
              terminationGracePeriodSeconds:
                type: integer
                minimum: 15
                maximum: 3600
                description: The time that a node has to stop.
                default: 60
              antiAffinity:
                type: string
                enum:
                - preferred
                - required
                - none
                description: Whether nodes get a machine each.
                default: preferred
              zones:
                type: object
                properties:
                  spread:
                    type: string
                    enum:
                    - preferred
                    - required
                    - none
                    description: Whether nodes are spread evenly over zones.
                    default: preferred
                  asRacks:
                    type: boolean
                    description: Whether a node's zone is its rack. It needs Kubernetes 1.35.
                    default: false
                  checkVersion:
                    type: boolean
                    description: Whether `asRacks` is refused on an earlier Kubernetes.
                    default: true
                default: {}
              affinity:
                type: object
                x-kubernetes-preserve-unknown-fields: true
                description: The Pods' affinity. A `podAntiAffinity` in it replaces `antiAffinity`.
                default: {}
              tolerations:
                type: array
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                description: The Pods' tolerations.
                default: []
              nodeSelector:
                type: object
                additionalProperties:
                  type: string
                description: The labels of the machines that may run nodes.
                default: {}
              priorityClassName:
                type: string
                pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                description: The Pods' priority class.
                default: ''
              podAnnotations:
                type: object
                additionalProperties:
                  type: string
                description: Further annotations of the Pods. A change restarts the nodes.
                default: {}
              podLabels:
                type: object
                additionalProperties:
                  type: string
                description: Further labels of the Pods.
                default: {}
              env:
                type: array
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                description: Further variables of the broker, as in a container.
                default: []
              runAsUser:
                type: integer
                minimum: 0
                maximum: 2147483647
                description: The user and group. 0 leaves them to the platform.
                default: 65532
              seccompProfile:
                type: string
                description: The machines' profile for io_uring. Empty takes the runtime's.
                default: ''
              networkPolicy:
                type: object
                properties:
                  closeNodePort:
                    type: boolean
                    description: Whether a NetworkPolicy admits only the nodes to port 9093, and everybody to the other ports.
                    default: true
                default: {}
              paused:
                type: boolean
                description: Whether the operator leaves the cluster as it is.
                default: false
              finalizeUpgrades:
                type: boolean
                description: Whether the cluster version is raised once all nodes know a newer one.
                default: true
              deletionPolicy:
                type: string
                enum:
                - Keep
                - Delete
                description: Whether deleting this resource also deletes the volumes.
                default: Keep
            x-kubernetes-validations:
            - rule: '!self.tls.enabled || self.tls.secretName != '''''
              message: tls.enabled needs tls.secretName
            - rule: self.tls.enabled || self.tls.secretName == ''
              message: tls.secretName protects nothing without tls.enabled
            - rule: self.auth.enabled || self.auth.adminSecret == ''
              message: auth.adminSecret protects nothing without auth.enabled
            - rule: '!self.auth.enabled || self.auth.adminSecret != '''''
              message: auth.enabled needs auth.adminSecret
            - rule: self.auth.enabled || (self.auth.kerberosSecret == '' && self.auth.delegationTokenSecret == '')
              message: auth.kerberosSecret and auth.delegationTokenSecret need auth.enabled
            - rule: '!self.auth.enabled || self.tls.enabled || !(''PLAIN'' in self.auth.mechanisms)'
              message: PLAIN sends passwords, so it needs tls.enabled
            - rule: '!self.external.enabled || self.external.allowInsecure || (self.tls.enabled && self.auth.enabled)'
              message: external.enabled needs tls.enabled and auth.enabled, or external.allowInsecure
            - rule: '!self.external.enabled || self.external.domain != '''' || (self.external.type == ''NodePort'' && !self.tls.enabled)'
              message: external.enabled needs external.domain, except for NodePort without TLS
            - rule: '!self.external.enabled || self.external.type != ''NodePort'' || self.replicas <= 10'
              message: NodePort serves up to 10 nodes; use LoadBalancer
            - rule: '!self.external.enabled || self.external.type != ''NodePort'' || size(self.external.sourceRanges) == 0'
              message: external.sourceRanges protects nothing with NodePort; use LoadBalancer, or remove it and use a firewall
            - rule: 'self.listeners.client.advertise != ''core'' || [9093, 9644, self.external.enabled ? self.external.port
                : 0, self.listeners.registry.enabled ? 8081 : 0].all(port, port < self.listeners.client.port + 1000 || port
                > self.listeners.client.port + 1255)'
              message: cores listen at listeners.client.port plus 1,000 to 1,255, where 8081, 9093, 9644 or external.port
                has another use; change listeners.client.port or external.port
            - rule: self.tls.enabled == oldSelf.tls.enabled && self.auth.enabled == oldSelf.auth.enabled
              message: tls.enabled and auth.enabled cannot change while nodes run; create the resource again on its volumes
            - rule: self.storage.className == oldSelf.storage.className
              message: storage.className cannot change
            - rule: self.clusterDomain == oldSelf.clusterDomain
              message: clusterDomain cannot change
          status:
            type: object
            properties:
              observedGeneration:
                type: integer
              conditions:
                type: array
                items:
                  type: object
                  properties:
                    type:
                      type: string
                    status:
                      type: string
                    reason:
                      type: string
                    message:
                      type: string
                    lastTransitionTime:
                      type: string
                    observedGeneration:
                      type: integer
                  required:
                  - type
                  - status
              replicas:
                type: integer
              readyReplicas:
                type: integer
              clusterVersion:
                type: integer
              bootstrap:
                type: string
        required:
        - spec
        x-kubernetes-validations:
        - rule: self.metadata.name.matches('^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$')
          message: the name must be 1 to 40 of a-z, 0-9 and -, and begin with a letter
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: streambustopics.streambus.io
spec:
  group: streambus.io
  scope: Namespaced
  names:
    kind: StreamBusTopic
    plural: streambustopics
    shortNames:
    - sbtopic
    categories:
    - streambus
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - name: Cluster
      type: string
      jsonPath: .spec.cluster
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              cluster:
                type: string
                minLength: 1
                maxLength: 40
                description: The StreamBusCluster, in the same namespace.
              name:
                type: string
                pattern: ^[-a-zA-Z0-9._]+$
                maxLength: 249
                description: The name in the cluster, if it is not that of this resource.
              partitions:
                type: integer
                minimum: 1
                maximum: 1000000
                description: The number of partitions. It can only grow.
              replicationFactor:
                type: integer
                minimum: 1
                maximum: 200
                description: The number of replicas of each partition.
              settings:
                type: object
                x-kubernetes-preserve-unknown-fields: true
                description: The topic's settings, by Kafka's names.
                default: {}
              deletionPolicy:
                type: string
                enum:
                - Keep
                - Delete
                description: Whether deleting this resource also deletes the topic and its records.
                default: Keep
            required:
            - cluster
            x-kubernetes-validations:
            - rule: has(self.cluster) == has(oldSelf.cluster) && (!has(self.cluster) || self.cluster == oldSelf.cluster)
              message: cluster cannot change; create another resource
            - rule: has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)
              message: name cannot change; create another resource
          status:
            type: object
            properties:
              observedGeneration:
                type: integer
              conditions:
                type: array
                items:
                  type: object
                  properties:
                    type:
                      type: string
                    status:
                      type: string
                    reason:
                      type: string
                    message:
                      type: string
                    lastTransitionTime:
                      type: string
                    observedGeneration:
                      type: integer
                  required:
                  - type
                  - status
              partitions:
                type: integer
              replicationFactor:
                type: integer
              settings:
                type: object
                x-kubernetes-preserve-unknown-fields: true
        required:
        - spec
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: streambususers.streambus.io
spec:
  group: streambus.io
  scope: Namespaced
  names:
    kind: StreamBusUser
    plural: streambususers
    shortNames:
    - sbuser
    categories:
    - streambus
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - name: Cluster
      type: string
      jsonPath: .spec.cluster
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              cluster:
                type: string
                minLength: 1
                maxLength: 40
                description: The StreamBusCluster, in the same namespace.
              name:
                type: string
                minLength: 1
                maxLength: 1000
                description: The name in the cluster, if it is not that of this resource.
              passwordSecret:
                type: object
                properties:
                  name:
                    type: string
                    minLength: 1
                  key:
                    type: string
                    minLength: 1
                    default: password
                required:
                - name
                description: The Secret with the password. A user with a certificate or token needs none.
              acls:
                type: array
                items:
                  type: object
                  properties:
                    resourceType:
                      type: string
                      enum:
                      - topic
                      - group
                      - cluster
                      - transactional_id
                      - subject
                    resourceName:
                      type: string
                      minLength: 1
                      description: The name, a prefix, or `*`. The cluster needs none.
                    patternType:
                      type: string
                      enum:
                      - literal
                      - prefixed
                      default: literal
                    operations:
                      type: array
                      items:
                        type: string
                        enum:
                        - all
                        - read
                        - write
                        - create
                        - delete
                        - alter
                        - describe
                        - cluster_action
                        - describe_configs
                        - alter_configs
                        - idempotent_write
                      minItems: 1
                    host:
                      type: string
                      minLength: 1
                      default: '*'
                    permission:
                      type: string
                      enum:
                      - allow
                      - deny
                      default: allow
                  required:
                  - resourceType
                  - operations
                  x-kubernetes-validations:
                  - rule: self.resourceType == 'cluster' || has(self.resourceName)
                    message: resourceName is missing
                maxItems: 1000
                description: All ACLs of the user. Others are deleted.
                default: []
              deletionPolicy:
                type: string
                enum:
                - Keep
                - Delete
                description: Whether deleting this resource also deletes the password and the ACLs.
                default: Delete
            required:
            - cluster
            x-kubernetes-validations:
            - rule: has(self.cluster) == has(oldSelf.cluster) && (!has(self.cluster) || self.cluster == oldSelf.cluster)
              message: cluster cannot change; create another resource
            - rule: has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)
              message: name cannot change; create another resource
          status:
            type: object
            properties:
              observedGeneration:
                type: integer
              conditions:
                type: array
                items:
                  type: object
                  properties:
                    type:
                      type: string
                    status:
                      type: string
                    reason:
                      type: string
                    message:
                      type: string
                    lastTransitionTime:
                      type: string
                    observedGeneration:
                      type: integer
                  required:
                  - type
                  - status
              passwordVersion:
                type: string
        required:
        - spec
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: streambusschemas.streambus.io
spec:
  group: streambus.io
  scope: Namespaced
  names:
    kind: StreamBusSchema
    plural: streambusschemas
    shortNames:
    - sbschema
    categories:
    - streambus
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - name: Cluster
      type: string
      jsonPath: .spec.cluster
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              cluster:
                type: string
                minLength: 1
                maxLength: 40
                description: The StreamBusCluster, in the same namespace.
              subject:
                type: string
                minLength: 1
                maxLength: 1000
                description: The name in the cluster, if it is not that of this resource.
              type:
                type: string
                enum:
                - AVRO
                - PROTOBUF
                - JSON
                description: The schema's format.
                default: AVRO
              schema:
                type: string
                minLength: 1
                description: The schema. A change registers a new version.
              references:
                type: array
                items:
                  type: object
                  properties:
                    name:
                      type: string
                      minLength: 1
                    subject:
                      type: string
                      minLength: 1
                    version:
                      type: integer
                      minimum: 1
                      maximum: 2147483647
                  required:
                  - name
                  - subject
                  - version
                description: The schemas that it imports.
                default: []
              compatibility:
                type: string
                enum:
                - NONE
                - BACKWARD
                - BACKWARD_TRANSITIVE
                - FORWARD
                - FORWARD_TRANSITIVE
                - FULL
                - FULL_TRANSITIVE
                description: The subject's compatibility level.
              deletionPolicy:
                type: string
                enum:
                - Keep
                - Delete
                description: Whether deleting this resource also deletes the subject, softly.
                default: Keep
            required:
            - cluster
            - schema
            x-kubernetes-validations:
            - rule: has(self.cluster) == has(oldSelf.cluster) && (!has(self.cluster) || self.cluster == oldSelf.cluster)
              message: cluster cannot change; create another resource
            - rule: has(self.subject) == has(oldSelf.subject) && (!has(self.subject) || self.subject == oldSelf.subject)
              message: subject cannot change; create another resource
          status:
            type: object
            properties:
              observedGeneration:
                type: integer
              conditions:
                type: array
                items:
                  type: object
                  properties:
                    type:
                      type: string
                    status:
                      type: string
                    reason:
                      type: string
                    message:
                      type: string
                    lastTransitionTime:
                      type: string
                    observedGeneration:
                      type: integer
                  required:
                  - type
                  - status
              id:
                type: integer
              version:
                type: integer
        required:
        - spec
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: streambustenants.streambus.io
spec:
  group: streambus.io
  scope: Namespaced
  names:
    kind: StreamBusTenant
    plural: streambustenants
    shortNames:
    - sbtenant
    categories:
    - streambus
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - name: Cluster
      type: string
      jsonPath: .spec.cluster
    - name: State
      type: string
      jsonPath: .status.state
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              cluster:
                type: string
                minLength: 1
                maxLength: 40
                description: The StreamBusCluster, in the same namespace.
              id:
                type: string
                pattern: ^[-a-zA-Z0-9_]+$
                maxLength: 63
                description: The name in the cluster, if it is not that of this resource.
              displayName:
                type: string
                minLength: 1
                description: The name that people see, if it is not the id.
              suspended:
                type: boolean
                description: Whether its clients are refused. Its data stays.
                default: false
              admins:
                type: array
                items:
                  type: string
                  minLength: 1
                description: Its users who may do everything within it.
                default: []
              metadata:
                type: object
                additionalProperties:
                  type: string
                description: Your own notes.
                default: {}
              quotas:
                type: object
                properties:
                  bytesPerSecond:
                    type: integer
                    minimum: -1
                  recordsPerSecond:
                    type: integer
                    minimum: -1
                  requestsPerSecond:
                    type: integer
                    minimum: -1
                  storedBytes:
                    type: integer
                    minimum: -1
                  connections:
                    type: integer
                    minimum: -1
                  topics:
                    type: integer
                    minimum: -1
                  partitions:
                    type: integer
                    minimum: -1
                  producers:
                    type: integer
                    minimum: -1
                  consumers:
                    type: integer
                    minimum: -1
                  groups:
                    type: integer
                    minimum: -1
                  retentionMs:
                    type: integer
                    minimum: -1
                description: Its limits in the whole cluster. One that is left out is unlimited.
                default: {}
              deletionPolicy:
                type: string
                enum:
                - Keep
                - Delete
                description: Whether deleting this resource also deletes the tenant with all its topics, groups and users.
                default: Keep
            required:
            - cluster
            x-kubernetes-validations:
            - rule: has(self.cluster) == has(oldSelf.cluster) && (!has(self.cluster) || self.cluster == oldSelf.cluster)
              message: cluster cannot change; create another resource
            - rule: has(self.id) == has(oldSelf.id) && (!has(self.id) || self.id == oldSelf.id)
              message: id cannot change; create another resource
          status:
            type: object
            properties:
              observedGeneration:
                type: integer
              conditions:
                type: array
                items:
                  type: object
                  properties:
                    type:
                      type: string
                    status:
                      type: string
                    reason:
                      type: string
                    message:
                      type: string
                    lastTransitionTime:
                      type: string
                    observedGeneration:
                      type: integer
                  required:
                  - type
                  - status
              state:
                type: string
        required:
        - spec
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: streambusmirrors.streambus.io
spec:
  group: streambus.io
  scope: Namespaced
  names:
    kind: StreamBusMirror
    plural: streambusmirrors
    shortNames:
    - sbmirror
    categories:
    - streambus
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - name: Cluster
      type: string
      jsonPath: .spec.cluster
    - name: State
      type: string
      jsonPath: .status.state
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              cluster:
                type: string
                minLength: 1
                maxLength: 40
                description: The StreamBusCluster, in the same namespace.
              name:
                type: string
                minLength: 1
                maxLength: 63
                description: The name in the cluster, if it is not that of this resource.
              source:
                type: string
                minLength: 1
                description: Brokers of the other cluster, as HOST:PORT with commas.
              topics:
                type: string
                minLength: 1
                description: The pattern of the topics to copy.
                default: .*
              exclude:
                type: string
                minLength: 1
                description: The pattern of topics to leave out.
              groups:
                type: string
                description: The pattern of the groups whose offsets follow; empty for none.
                default: .*
              schemas:
                type: boolean
                description: Whether schemas follow.
                default: true
              acls:
                type: boolean
                description: Whether ACLs follow.
                default: false
              bytesPerSecond:
                type: integer
                minimum: 1
                description: The limit of its bandwidth.
              paused:
                type: boolean
                description: Whether it copies nothing for now.
                default: false
              tls:
                type: object
                properties:
                  enabled:
                    type: boolean
                    default: false
                  caSecret:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                      key:
                        type: string
                        minLength: 1
                        default: ca.crt
                    required:
                    - name
                    description: The authority.
                  certificateSecret:
                    type: string
                    minLength: 1
                    description: The Secret with the link's own `tls.crt` and `tls.key`.
                x-kubernetes-validations:
                - rule: self.enabled || !(has(self.caSecret) || has(self.certificateSecret))
                  message: set tls.enabled
                description: TLS to the source.
              sasl:
                type: object
                properties:
                  mechanism:
                    type: string
                    enum:
                    - SCRAM-SHA-256
                    - SCRAM-SHA-512
                    - PLAIN
                    default: SCRAM-SHA-256
                  user:
                    type: string
                    minLength: 1
                  passwordSecret:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                      key:
                        type: string
                        minLength: 1
                        default: password
                    required:
                    - name
                required:
                - user
                - passwordSecret
                description: The login at the source.
              deletionPolicy:
                type: string
                enum:
                - Keep
                - Delete
                description: Whether deleting this resource also deletes the link; its topics stay.
                default: Keep
            required:
            - cluster
            - source
            x-kubernetes-validations:
            - rule: has(self.cluster) == has(oldSelf.cluster) && (!has(self.cluster) || self.cluster == oldSelf.cluster)
              message: cluster cannot change; create another resource
            - rule: has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)
              message: name cannot change; create another resource
          status:
            type: object
            properties:
              observedGeneration:
                type: integer
              conditions:
                type: array
                items:
                  type: object
                  properties:
                    type:
                      type: string
                    status:
                      type: string
                    reason:
                      type: string
                    message:
                      type: string
                    lastTransitionTime:
                      type: string
                    observedGeneration:
                      type: integer
                  required:
                  - type
                  - status
              state:
                type: string
              applied:
                type: string
        required:
        - spec
