{{- /*
A hook creates each generated secret once. So it belongs to no revision, and no rollback brings back a revoked content.
Helm would delete a secret that leaves its revisions, so that of an older chart stays in them, guarded by a job.

A template cannot see `--no-hooks`. So the revision that generates certificates also has other ones, as a fallback that
the pods use only without the secret of the hook. A token has none: without its secret, the API serves only its own pod.
*/}}
{{- $state := include "raftmq.state" . | fromJson }}
{{- range $purpose := list "certificates" "token" }}
{{- $secret := get $state $purpose }}
{{- if and $secret.isGenerated (not (and $secret.isHook $secret.data)) }}
{{- range $name := list $secret.name (and $secret.isHook $secret.fallback) | compact }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "raftmq.metadata" $ | nindent 2 }}
  {{- if $secret.isKept }}
  annotations:
    helm.sh/resource-policy: keep
  {{- else if and $secret.isHook (eq $name $secret.name) }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
  {{- end }}
data:
  {{- if $secret.data }}
  {{- toYaml $secret.data | nindent 2 }}
  {{- else if eq $purpose "token" }}
  token: {{ randAlphaNum 43 | b64enc }}
  read-only-token: {{ randAlphaNum 43 | b64enc }}
  {{- else }}
  {{- /* The certificate names no pod, so it also fits later ones. */}}
  {{- $authority := genCA "RaftMQ cluster CA" 36500 }}
  {{- $node := genSignedCert "raftmq-node" nil (list "raftmq-node") 3650 $authority }}
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $node.Cert }}
  tls.key: {{ b64enc $node.Key }}
  {{- end }}
{{- end }}
{{- if $secret.data }}
---
{{- $content := "" }}
{{- range $secret.data }}{{ $content = print $content (b64dec .) }}{{ end }}
{{- $why := printf "The secret %s has changed, and this rollback would bring back its old content. Upgrade with the values of the revision instead: helm get values" $secret.name }}
{{- $script := printf "cat /secret/* | sha256sum | grep -q %s || { echo '%s'; exit 1; }" (sha256sum $content) $why }}
{{- include "raftmq.job" (dict "root" $ "name" (replace "certificates" "tls" $purpose) "hook" "pre-rollback" "weight" 0 "command" (list "sh" "-c" $script) "env" list
  "volumes" (list (dict "name" "secret" "secret" (dict "secretName" $secret.name "optional" true)))
  "mounts" (list (dict "name" "secret" "mountPath" "/secret" "readOnly" true))) }}
{{- end }}
{{- end }}
{{- end }}
