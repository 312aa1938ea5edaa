# Maintenance of the machines evicts one pod at a time, so a majority keeps serving.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "raftmq.name" . }}
  {{- include "raftmq.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "raftmq.selector" . | nindent 6 }}
