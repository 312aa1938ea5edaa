{{/* Kubernetes appends 11 characters to the name of a StatefulSet, in a label of at most 63. */}}
{{- define "raftmq.name" -}}
{{ ternary .Release.Name (print .Release.Name "-raftmq") (contains "raftmq" .Release.Name) | replace "." "-" | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "raftmq.selector" -}}
app.kubernetes.io/name: raftmq
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* The metadata of every object, except its name. */}}
{{- define "raftmq.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels:
  {{- include "raftmq.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: raftmq-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The ports for MQTT clients, as a list in JSON. */}}
{{- define "raftmq.mqttPorts" -}}
{{- $ports := .Values.mqtt.extraPorts }}
{{- if .Values.mqtt.tlsSecret }}{{ $ports = prepend $ports (dict "name" "mqtts" "port" 8883) }}{{ end }}
{{- if .Values.mqtt.plain }}{{ $ports = prepend $ports (dict "name" "mqtt" "port" 1883) }}{{ end }}
{{- if not $ports }}{{ fail "mqtt.plain=false leaves no port for clients: set mqtt.tlsSecret or mqtt.extraPorts" }}{{ end }}
{{- toJson $ports }}
{{- end }}

{{- define "raftmq.image" -}}
{{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}
