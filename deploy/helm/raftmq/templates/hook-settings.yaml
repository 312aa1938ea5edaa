{{- /* Before an upgrade, the new image checks copies of the new files. The files of the pods have not changed yet.
Helm also keeps a refused upgrade as a revision, so the check runs again before a rollback to it. */}}
{{- $state := include "raftmq.state" . | fromJson }}
{{- if $state.isChecked }}
{{- $name := include "raftmq.name" . }}
{{- $plugins := dict }}
{{- range $plugin, $text := .Values.plugins }}{{ $_ := set $plugins (print $plugin ".toml") $text }}{{ end }}
{{- $copies := dict "config" (dict "raftmq.toml" (.Values.config | default "") "peers" (include "raftmq.peers" (list . .Release.Namespace))) "plugins" $plugins }}

{{- $check := "raftmq check" }}
{{- $variables := list }}

{{- /* The job has no data, so this variable tells `check` that the pods have older data. */}}
{{- with $state.olderVersion }}
{{- $check = print $check " --exit-code" }}
{{- $variables = append $variables (dict "name" "UPGRADE_FROM_VERSION" "value" .) }}
{{- end }}

{{- /* Secrets that this upgrade generates do not exist yet, so the job gets settings that stand for them. */}}
{{- if and $state.token.isGenerated (not $state.token.data) }}
{{- $_ := set $state "token" dict }}
{{- $variables = append $variables (dict "name" "RAFTMQ_HTTP_BEARER_TOKEN" "value" "stands-for-the-token-that-this-upgrade-generates") }}
{{- end }}
{{- if and $state.certificates.isGenerated (not $state.certificates.data) }}
{{- $_ := set $state "certificates" dict }}
{{- $_ := set $state "waivesTls" (not $state.hasOwnTlsWaiver) }}
{{- end }}
{{- $files := include "raftmq.files" (list . $state) | fromJson }}
{{- $volumes := list }}
{{- range $files.volumes }}
{{- $copy := dict "name" .name "secret" (dict "secretName" (print $name "-new-" .name)) }}
{{- $volumes = append $volumes (ternary $copy . (hasKey $copies .name)) }}
{{- end }}

{{- with include "raftmq.definitions" . }}
{{- $_ := set $copies "definitions" (dict "definitions" .) }}
{{- $volumes = append $volumes (dict "name" "definitions" "secret" (dict "secretName" (print $name "-new-definitions"))) }}
{{- $_ := set $files "mounts" (append $files.mounts (dict "name" "definitions" "mountPath" "/etc/raftmq/definitions" "readOnly" true)) }}
{{- $check = print $check " && raftmq ctl apply --syntax-only /etc/raftmq/definitions/definitions" }}
{{- end }}

{{- range $volume, $texts := $copies }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-new-{{ $volume }}
  {{- include "raftmq.metadata" $ | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
{{- with $texts }}
data:
  {{- range $file, $text := . }}
  {{ $file }}: {{ b64enc $text | quote }}
  {{- end }}
{{- end }}
{{- end }}
---
{{- $script := print $check " || { echo 'Helm has stopped before any change, because these values have a mistake. Settings belong into the value config, and the files of plugins into plugins.'; exit 1; }" }}
{{- include "raftmq.job" (dict "root" . "name" "settings" "hook" "pre-upgrade,pre-rollback" "weight" 1 "command" (list "sh" "-c" $script)
  "env" (concat (include "raftmq.environment" (list . $state) | fromYamlArray) $variables) "volumes" $volumes "mounts" $files.mounts) }}
{{- end }}
