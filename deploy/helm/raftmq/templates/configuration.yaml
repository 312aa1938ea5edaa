apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "raftmq.name" . }}
  {{- include "raftmq.metadata" . | nindent 2 }}
data:
  raftmq.toml: {{ quote .Values.config }}
---
# A <plugin>.toml for each plugin. Such files often contain passwords.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "raftmq.name" . }}-plugins
  {{- include "raftmq.metadata" . | nindent 2 }}
{{- with .Values.plugins }}
data:
  {{- range $plugin, $text := . }}
  {{ $plugin }}.toml: {{ b64enc $text | quote }}
  {{- end }}
{{- end }}
