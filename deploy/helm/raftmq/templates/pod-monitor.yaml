{{- if (.Values.podMonitor).enabled -}}
{{- $state := include "raftmq.state" . | fromJson -}}
# Lets the Prometheus Operator scrape each node, also one that is not ready, with the labels that alerts.yml expects.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "raftmq.name" . }}
  {{- merge (include "raftmq.metadata" . | fromYaml) (dict "labels" (.Values.podMonitor.labels | default dict)) | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "raftmq.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      scheme: {{ ternary "http" "https" (empty .Values.http.tlsSecret) }}
      {{- with .Values.podMonitor.tlsConfig }}
      tlsConfig: {{ toJson . }}
      {{- end }}
      {{- with $state.token.name }}
      authorization:
        credentials: {name: {{ quote . }}, key: read-only-token}
      {{- end }}
      relabelings:
        - {targetLabel: job, replacement: raftmq}
        - {targetLabel: cluster, replacement: {{ quote .Release.Name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
