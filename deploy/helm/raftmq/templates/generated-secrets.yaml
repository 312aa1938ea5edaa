{{- $state := include "raftmq.state" . | fromJson }}
{{- with $state.certificates }}
{{- if .isGenerated }}
---
# For TLS between the nodes. The certificate names no pod, so it also fits later ones. Upgrades keep the content.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}
  {{- include "raftmq.metadata" $ | nindent 2 }}
data:
  {{- with .data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- $authority := genCA "RaftMQ cluster CA" 36500 }}
  {{- $node := genSignedCert "raftmq-node" nil (list "raftmq-node") 3650 $authority }}
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $node.Cert }}
  tls.key: {{ b64enc $node.Key }}
  {{- end }}
{{- end }}
{{- end }}
{{- with $state.token }}
{{- if .isGenerated }}
---
# For the HTTP API. Upgrades keep the content.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}
  {{- include "raftmq.metadata" $ | nindent 2 }}
data:
  {{- with .data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  token: {{ randAlphaNum 43 | b64enc }}
  read-only-token: {{ randAlphaNum 43 | b64enc }}
  {{- end }}
{{- end }}
{{- end }}
