# Three RaftMQ nodes with TLS and a token, from the secrets raftmq-cluster-tls, raftmq-tls and raftmq-token.
# scripts/release/manifests.sh writes this file from the Helm chart. docs/tasks/kubernetes.md explains it.
---
# Only the nodes reach port 5363. The ports for clients and operators are open to all.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raftmq
  labels:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: raftmq
      app.kubernetes.io/instance: "raftmq"
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: raftmq
              app.kubernetes.io/instance: "raftmq"
      ports:
        - {port: 5363, protocol: TCP}
    - ports:
        - {port: 6060, protocol: TCP}
        - {port: 1883, protocol: TCP}
        - {port: 8883, protocol: TCP}
---
# Maintenance of the machines evicts one pod at a time, so a majority keeps serving.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftmq
  labels:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: raftmq
      app.kubernetes.io/instance: "raftmq"
---
# A <plugin>.toml for each plugin. Such files often contain passwords.
apiVersion: v1
kind: Secret
metadata:
  name: raftmq-plugins
  labels:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: raftmq
  labels:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
data:
  raftmq.toml: ""
---
# Gives each pod the name by which the other nodes find it.
apiVersion: v1
kind: Service
metadata:
  name: raftmq-nodes
  labels:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
spec:
  clusterIP: None
  # The nodes become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
  ports:
    - {name: cluster, port: 5363, targetPort: cluster}
    - {name: http, port: 6060, targetPort: http}
---
apiVersion: v1
kind: Service
metadata:
  name: raftmq-http
  labels:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
  ports:
    - {name: "http", port: 6060, targetPort: "http", protocol: TCP}
---
apiVersion: v1
kind: Service
metadata:
  name: raftmq-mqtt
  labels:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
  ports:
    - {name: "mqtt", port: 1883, targetPort: "mqtt", protocol: TCP}
    - {name: "mqtts", port: 8883, targetPort: "mqtts", protocol: TCP}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftmq
  labels:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
spec:
  serviceName: raftmq-nodes
  replicas: 3
  # The number of a pod is the id of its node.
  ordinals:
    start: 1
  # A node is not ready without the others, so no pod may wait for another.
  podManagementPolicy: Parallel
  # In an update, the clients of one pod reconnect before the next pod stops.
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: raftmq
      app.kubernetes.io/instance: "raftmq"
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: raftmq
        app.kubernetes.io/name: raftmq
      annotations:
        kubectl.kubernetes.io/default-container: raftmq
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 600
      securityContext:
        fsGroup: 1883
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1883
        runAsNonRoot: true
        runAsUser: 1883
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: raftmq
                    app.kubernetes.io/instance: "raftmq"
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: raftmq
                    app.kubernetes.io/instance: "raftmq"
      containers:
        - name: raftmq
          image: "raftmq:0.7.0"
          imagePullPolicy: IfNotPresent
          args: [run]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: RAFTMQ_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: RAFTMQ_NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - {name: RAFTMQ_PLATFORM, value: kubernetes}
            - {name: RAFTMQ_CLUSTER_NAME, value: "$(NAMESPACE)/raftmq"}
            - name: RAFTMQ_CLUSTER_PEERS
              value: "1@raftmq-1.raftmq-nodes.$(NAMESPACE).svc.cluster.local:5363,2@raftmq-2.raftmq-nodes.$(NAMESPACE).svc.cluster.local:5363,3@raftmq-3.raftmq-nodes.$(NAMESPACE).svc.cluster.local:5363"
            - {name: RAFTMQ_CONFIG, value: /etc/raftmq/config/raftmq.toml}
            - {name: RAFTMQ_PLUGINS_DIR, value: /etc/raftmq/plugins}
            - {name: RAFTMQ_NODE_DATA_DIR, value: /var/lib/raftmq}
            - {name: RAFTMQ_MQTT_ADDR, value: "0.0.0.0:1883"}
            - {name: RAFTMQ_HTTP_ADDR, value: "0.0.0.0:6060"}
            - {name: RAFTMQ_RPC_ADDR, value: "0.0.0.0:5363"}
            # These follow the pod's memory request, volume, Service and grace period.
            - {name: RAFTMQ_CLUSTER_AUTO_DRAIN, value: "true"}
            - {name: RAFTMQ_NODE_MAX_MEMORY, value: "256MiB"}
            - {name: RAFTMQ_NODE_STOP_WAIT, value: "580s"}
            - {name: RAFTMQ_RPC_TLS_CA, value: /etc/raftmq/tls/cluster/ca.crt}
            - {name: RAFTMQ_RPC_TLS_CERTIFICATE, value: /etc/raftmq/tls/cluster/tls.crt}
            - {name: RAFTMQ_RPC_TLS_KEY, value: /etc/raftmq/tls/cluster/tls.key}
            - {name: RAFTMQ_RPC_TLS_REQUIRED, value: "true"}
            - {name: RAFTMQ_CLUSTER_MANAGE_MEMBERS, value: "true"}
            - {name: RAFTMQ_LISTENER_MQTTS_TRANSPORT, value: tls}
            - {name: RAFTMQ_LISTENER_MQTTS_ADDR, value: "0.0.0.0:8883"}
            - {name: RAFTMQ_LISTENER_MQTTS_TLS_CERTIFICATE, value: /etc/raftmq/tls/mqtt/tls.crt}
            - {name: RAFTMQ_LISTENER_MQTTS_TLS_KEY, value: /etc/raftmq/tls/mqtt/tls.key}
            - {name: RAFTMQ_HTTP_TLS_CERTIFICATE, value: /etc/raftmq/tls/http/tls.crt}
            - {name: RAFTMQ_HTTP_TLS_KEY, value: /etc/raftmq/tls/http/tls.key}
            - name: RAFTMQ_HTTP_BEARER_TOKEN
              valueFrom:
                secretKeyRef: {name: "raftmq-token", key: token}
            - name: RAFTMQ_HTTP_READ_ONLY_TOKEN
              valueFrom:
                secretKeyRef: {name: "raftmq-token", key: read-only-token, optional: true}
            # For `raftmq ctl --url` inside the pod.
            - name: RAFTMQ_TOKEN
              valueFrom:
                secretKeyRef: {name: "raftmq-token", key: token}
          ports:
            - {name: "mqtt", containerPort: 1883, protocol: TCP}
            - {name: "mqtts", containerPort: 8883, protocol: TCP}
            - {name: http, containerPort: 6060}
            - {name: cluster, containerPort: 5363}
          # Reading large data can take minutes.
          startupProbe:
            httpGet: {path: /live, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          # Not /ready: a restart does not help a node that waits for the others.
          livenessProbe:
            httpGet: {path: /live, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # The services forget the pod first, so that its clients do not reconnect to it.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "5"]
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 250m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftmq}
            - mountPath: /etc/raftmq/config
              name: config
              readOnly: true
            - mountPath: /etc/raftmq/plugins
              name: plugins
              readOnly: true
            - mountPath: /etc/raftmq/tls/cluster
              name: cluster-tls
              readOnly: true
            - mountPath: /etc/raftmq/tls/mqtt
              name: mqtt-tls
              readOnly: true
            - mountPath: /etc/raftmq/tls/http
              name: http-tls
              readOnly: true
      volumes:
        - configMap:
            name: raftmq
          name: config
        - name: plugins
          secret:
            secretName: raftmq-plugins
        - name: cluster-tls
          secret:
            secretName: raftmq-cluster-tls
        - name: mqtt-tls
          secret:
            secretName: raftmq-tls
        - name: http-tls
          secret:
            secretName: raftmq-tls
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: "10Gi"
