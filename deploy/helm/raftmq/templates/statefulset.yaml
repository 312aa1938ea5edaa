{{- $name := include "raftmq.name" . }}
{{- $scheme := ternary "HTTP" "HTTPS" (empty .Values.http.tlsSecret) }}
{{- $state := include "raftmq.state" . | fromJson }}
{{- $files := include "raftmq.files" (list . $state) | fromJson -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "raftmq.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # The number of a pod is the id of its node.
  ordinals:
    start: 1
  # A node is not ready without the others, so no pod may wait for another.
  podManagementPolicy: Parallel
  # In an update, the clients of one pod reconnect before the next pod stops.
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "raftmq.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "raftmq.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: raftmq
        checksum/config: {{ list .Values.config .Values.plugins | toJson | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $field := list "affinity" "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" "topologySpreadConstraints" }}
      {{- with index $.Values $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- if not .Values.affinity }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "raftmq.selector" . | nindent 18 }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels:
                    {{- include "raftmq.selector" $ | nindent 20 }}
            {{- end }}
      {{- end }}
      containers:
        - name: raftmq
          image: {{ include "raftmq.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [run]
          env:
            {{- include "raftmq.environment" (list . $state) | nindent 12 }}
          ports:
            {{- range include "raftmq.mqttPorts" . | fromJsonArray }}
            - {name: {{ quote .name }}, containerPort: {{ .port }}, protocol: {{ .protocol | default "TCP" }}}
            {{- end }}
            - {name: http, containerPort: 6060}
            - {name: cluster, containerPort: 5363}
          # Reading large data can take minutes.
          startupProbe:
            httpGet: {path: /live, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          # Not /ready: a restart does not help a node that waits for the others.
          livenessProbe:
            httpGet: {path: /live, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: http, scheme: {{ $scheme }}}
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
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftmq}
            {{- toYaml $files.mounts | nindent 12 }}
      volumes:
        {{- toYaml $files.volumes | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.persistence.size }}
