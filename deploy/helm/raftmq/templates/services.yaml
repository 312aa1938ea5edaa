# Gives each pod the name by which the other nodes find it.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "raftmq.name" . }}-nodes
  {{- include "raftmq.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # The nodes become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector:
    {{- include "raftmq.selector" . | nindent 4 }}
  ports:
    - {name: cluster, port: 5363, targetPort: cluster}
    - {name: http, port: 6060, targetPort: http}
{{- range $kind, $ports := dict "mqtt" (include "raftmq.mqttPorts" . | fromJsonArray) "http" (list (dict "name" "http" "port" 6060)) }}
{{- $service := (index $.Values $kind).service }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "raftmq.name" $ }}-{{ $kind }}
  {{- include "raftmq.metadata" $ | nindent 2 }}
  {{- with $service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- with $service.spec }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector:
    {{- include "raftmq.selector" $ | nindent 4 }}
  ports:
    {{- range $ports }}
    - {name: {{ quote .name }}, port: {{ .port }}, targetPort: {{ quote .name }}, protocol: {{ .protocol | default "TCP" }}}
    {{- end }}
{{- end }}
