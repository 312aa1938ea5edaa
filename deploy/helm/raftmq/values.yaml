# Number of nodes: 1, 3 or 5. Read docs/kubernetes.md before you change it for a running cluster.
replicas: 3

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
  # Secret with the key `token`, and optionally `read-only-token`. Without it, anyone who reaches port 6060 controls the cluster.
  tokenSecret: ""
  service:
    type: ClusterIP
    annotations: {}
    spec: {}

cluster:
  # Secret with ca.crt, tls.crt and tls.key, for mutual TLS between the nodes.
  tlsSecret: ""
  # Set to false only while a running cluster changes to TLS.
  tlsRequired: true
  # Whether a NetworkPolicy closes port 5363 to all other pods.
  networkPolicy: true
  # DNS domain of the Kubernetes cluster.
  domain: cluster.local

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

# The volume of each pod. Kubernetes refuses later changes of these values.
persistence:
  size: 10Gi
  # Empty: the default class.
  storageClass: ""

# A CPU limit can stall a node for long enough to cause an election, so there is none.
resources:
  requests:
    cpu: 250m
    memory: 256Mi

# Must exceed node.stop_timeout by more than 5 seconds.
terminationGracePeriodSeconds: 30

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
