{{- /* Makes accounts, streams and connectors equal to the value `definitions`. */}}
{{- with include "raftmq.definitions" . }}
{{- $state := include "raftmq.state" $ | fromJson }}
{{- if not $state.token.name }}
{{- fail "definitions needs a token for the HTTP API: set http.generateToken=true, or http.tokenSecret" }}
{{- end }}
{{- $name := include "raftmq.name" $ }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-definitions
  {{- include "raftmq.metadata" $ | nindent 2 }}
data:
  definitions: {{ b64enc . | quote }}
---
{{- $files := include "raftmq.files" (list $ $state) | fromJson }}
{{- $volumes := append $files.volumes (dict "name" "definitions" "secret" (dict "secretName" (print $name "-definitions"))) }}
{{- $mounts := append $files.mounts (dict "name" "definitions" "mountPath" "/etc/raftmq/definitions" "readOnly" true) }}
{{- $service := printf "%s-http.%s.svc.%s" $name $.Release.Namespace $.Values.cluster.domain }}
{{- $command := list "bash" "-c" ($.Files.Get "files/definitions.sh" | replace "$" "$$") "definitions.sh" $service }}
{{- if $.Values.definitionsAllowLoss }}{{ $command = append $command "--allow-loss" }}{{ end }}
{{- include "raftmq.job" (dict "root" $ "name" "apply" "hook" "post-install,post-upgrade,post-rollback" "weight" 1
  "command" $command "env" (include "raftmq.environment" (list $ $state) | fromYamlArray) "volumes" $volumes "mounts" $mounts) }}
{{- end }}
