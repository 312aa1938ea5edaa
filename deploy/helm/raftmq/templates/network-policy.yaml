{{- if .Values.cluster.networkPolicy -}}
# Only the nodes reach port 5363. The ports for clients and operators are open to all.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "raftmq.name" . }}
  {{- include "raftmq.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "raftmq.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "raftmq.selector" . | nindent 14 }}
      ports:
        - {port: 5363, protocol: TCP}
    - ports:
        - {port: 6060, protocol: TCP}
        {{- range include "raftmq.mqttPorts" . | fromJsonArray }}
        - {port: {{ .port }}, protocol: {{ .protocol | default "TCP" }}}
        {{- end }}
{{- end }}
