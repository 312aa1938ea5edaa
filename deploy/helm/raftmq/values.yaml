# Number of nodes: 1, 3 or 5. With TLS between the nodes, a running cluster follows a change by itself. A lower number
# deletes the claims of the surplus pods.
replicas: 3

# For repairs: upgrade although a pod is not ready, or another check fails.
skipChecks: false

image:
  repository: raftmq
  # Empty: the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

mqtt:
  # Secret with tls.crt and tls.key. Adds MQTT over TLS on port 8883.
  tlsSecret: ""
  # Whether port 1883, without TLS, is reachable from outside the pod.
  plain: true
  # Whether every client needs a login. Unset, `helm install` requires it, and an upgrade keeps the state of the release.
  # To admit everybody, put `mqtt.allow_anonymous = true` into `config`.
  requireLogin:
  # Ports of the listeners in `config`, such as {name: ws, port: 8083} or {name: quic, port: 14567, protocol: UDP}.
  extraPorts: []
  service:
    type: ClusterIP
    annotations: {}
    # Further fields of the service, such as externalTrafficPolicy or loadBalancerSourceRanges.
    spec: {}

http:
  # Secret with tls.crt and tls.key. Port 6060 then accepts only TLS.
  tlsSecret: ""
  # Secret with the key `token`, and optionally `read-only-token`. Without a token, the API of a pod serves only that pod.
  tokenSecret: ""
  # Without tokenSecret, true generates both tokens in the secret <name>-api-token. Unset, `helm install` generates them,
  # and an upgrade keeps the state of the release.
  generateToken:
  service:
    type: ClusterIP
    annotations: {}
    spec: {}

cluster:
  # Secret with ca.crt, tls.crt and tls.key, for mutual TLS between the nodes.
  tlsSecret: ""
  # Without tlsSecret, true generates the certificates in the secret <name>-node-certificates. Unset, `helm install` generates
  # them, an upgrade keeps the state of the release, and `helm template` generates none.
  generateCertificates:
  # false lets the nodes talk without TLS: on a closed network without certificates, or while a running cluster changes to TLS.
  tlsRequired: true
  # Whether the cluster admits new and emptied pods, and removes surplus ones. It does so only while TLS is required.
  manageMembers: true
  # false puts the members into a variable. The objects then fit any namespace, but a change of replicas restarts the pods.
  peersFile: true
  # Whether a NetworkPolicy closes port 5363 to all other pods.
  networkPolicy: true
  # DNS domain of the Kubernetes cluster.
  domain: cluster.local

# A PodMonitor, for the Prometheus Operator. With http.tokenSecret, that secret needs the key `read-only-token`.
podMonitor:
  enabled: false
  # The labels by which your Prometheus selects its monitors.
  labels: {}
  # With http.tlsSecret: the `ca` and the `serverName` of the certificate.
  tlsConfig: {}

# Address on which the nodes listen. For pods with IPv6: "[::]".
bindAddress: 0.0.0.0

# Text of raftmq.toml. The chart's variables override its node id, peers, addresses and directories.
config: ""
# Text of each plugin's file, by the name of the plugin, such as rmqtt-acl.
plugins: {}
# Names of secrets, for example with password files. Each is mounted at /etc/raftmq/secrets/<name>.
secrets: []
# Further environment variables, as in a pod.
env: []

# Roles, users, streams and connectors, as in a file of `raftmq ctl apply`: a map, or a text in TOML. A job applies them
# after each install, upgrade and rollback. It needs a token, and has the `secrets` and `env` of the pods.
definitions: {}
# Whether that job may make changes that lose sessions or messages.
definitionsAllowLoss: false

# The volume of each pod. Backlogs take up to nine tenths of it. Kubernetes refuses later changes of these values.
persistence:
  size: 10Gi
  # Empty: the default class.
  storageClass: ""

# The memory budget of a node is its limit, or else its request. The queues get a quarter of it, or of a smaller volume.
# A CPU limit can stall a node for long enough to cause an election, so there is none.
resources:
  requests:
    cpu: 250m
    memory: 256Mi

# A pod usually stops within seconds. While the cluster cannot spare it, it serves until 20 seconds before this time.
terminationGracePeriodSeconds: 600

# Whether each pod needs a machine of its own: `required`, or `preferred` to also run on fewer machines.
spread: preferred
# Replaces the rules that `spread` makes.
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# For the pods of the jobs alone, for example to keep out the sidecar of a service mesh, with which a job never ends.
jobAnnotations: {}
jobLabels: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1883
  runAsGroup: 1883
  fsGroup: 1883
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
