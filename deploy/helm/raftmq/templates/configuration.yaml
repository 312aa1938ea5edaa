apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "raftmq.name" . }}
  {{- include "raftmq.metadata" . | nindent 2 }}
data:
  raftmq.toml: {{ quote .Values.config }}
  {{- if (include "raftmq.state" . | fromJson).hasPeersFile }}
  # The nodes follow this file while they run. It is not part of the pods' checksum.
  peers: |
    {{- include "raftmq.peers" (list . .Release.Namespace) | nindent 4 }}
  {{- end }}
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
