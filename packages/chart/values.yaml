# A release runs gateways, or one Job if job.command is set. docs/operate/kubernetes.md describes both.

image:
  repository: verbatim
  # The default is the chart's appVersion.
  tag: ""
  # Such as sha256:..., instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The cluster that the clients use first.
cluster:
  bootstrapServer: ""
  # A Secret with your own login in client.properties, and the files that this names. Mounted at /etc/verbatim/cluster.
  secret: ""
  # A Secret with NAME.properties for each user. Mounted at /etc/verbatim/cluster-logins.
  loginsSecret: ""

# The cluster to which they can move. Its Secrets are mounted at /etc/verbatim/target and /etc/verbatim/target-logins.
target:
  bootstrapServer: ""
  secret: ""
  loginsSecret: ""

# Existing Secrets to which the properties refer, such as those of Strimzi. Each is mounted at /etc/verbatim/secrets/NAME.
extraSecrets: []

listener:
  # SASL_SSL, SSL, SASL_PLAINTEXT or PLAINTEXT. SSL alone admits every client, unless `secret` requires certificates.
  protocol: SASL_SSL
  # The host and port in the clients' bootstrap.servers. The default host is that of the Service.
  host: ""
  port: 9192
  # Host names for the brokers, such as b{id}.kafka.example, so that one port is enough. Needs TLS.
  brokerNames: ""
  # Without them, the Service has this many further ports: at least one for each broker id of both clusters. Waves need one more for each new broker.
  brokerPorts: 16
  # A Secret with tls.crt and tls.key. Mounted at /etc/verbatim/tls.
  tlsSecret: ""
  mechanisms: SCRAM-SHA-512
  # A Secret with listener.properties, which replaces the chart's file for tlsSecret and mechanisms. Mounted at /etc/verbatim/listener.
  secret: ""
  # The addresses or networks of the load balancers that send a PROXY header.
  proxyProtocolFrom: []

replicas: 2
# The time for which a gateway that is being deleted still accepts connections, until the load balancers have dropped it.
deregistrationSeconds: 15

service:
  type: ClusterIP
  annotations: {}
  # Local keeps the addresses of clients at a Service of the type LoadBalancer.
  externalTrafficPolicy: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

tlsRoute:
  # The listeners of the Gateway API that pass TLS through, such as [{name: edge, namespace: infra, sectionName: kafka}].
  parentRefs: []

metrics:
  # A Secret with tls.crt and tls.key, and for podMonitor ca.crt. Without it, metrics and status page are served only within the pod.
  tlsSecret: ""
  # With local, only `kubectl port-forward` reaches the status page. With public, whoever can read the metrics does too.
  statusPage: public
  # Objects for the Prometheus operator. serverName is a name in that certificate.
  podMonitor: false
  serverName: ""
  prometheusRule: false
  labels: {}

job:
  # mirror or migrate. The chart adds --direct, both clusters and their logins.
  # gateway or promote, for a runbook. They get the variables and the files of a gateway.
  command: ""
  args: []

# Further options, such as VERBATIM_GATEWAY_CONNECTIONS_MAX: "20000".
env: {}

# docs/operate/sizing.md explains them.
resources:
  requests: { cpu: "1", memory: 1536Mi }
  # Leaves room for the compilation of a rule.
  limits: { memory: 4Gi }

# OpenShift assigns the user and the groups itself: set these three to null there.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  runAsNonRoot: true
  seccompProfile: { type: RuntimeDefault }
# A service account, for example for a login by AWS IAM.
serviceAccountName: ""
priorityClassName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
