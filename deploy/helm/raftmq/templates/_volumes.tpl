{{/* The pod's files, as JSON with `volumes` and `mounts`. The argument is (list $ state). */}}
{{- define "raftmq.files" -}}
{{- $root := first . }}
{{- $name := include "raftmq.name" $root }}
{{- $volumes := list (dict "name" "config" "configMap" (dict "name" $name)) }}
{{- $mounts := list (dict "name" "config" "mountPath" "/etc/raftmq/config" "readOnly" true) }}
{{- $secrets := list
  (list "plugins" (print $name "-plugins") "plugins")
  (list "cluster-tls" (last .).certificates.name "tls/cluster")
  (list "mqtt-tls" $root.Values.mqtt.tlsSecret "tls/mqtt")
  (list "http-tls" $root.Values.http.tlsSecret "tls/http") }}
{{- range $index, $secret := $root.Values.secrets }}
{{- $secrets = append $secrets (list (print "secret-" $index) $secret (print "secrets/" $secret)) }}
{{- end }}
{{- $fallback := (last .).certificates.fallback }}
{{- range $secrets }}
{{- if index . 1 }}
{{- $volume := dict "name" (first .) "secret" (dict "secretName" (index . 1)) }}
{{- if and $fallback (eq (first .) "cluster-tls") }}
{{- /* The files of the later source win. Without any, a node refuses to start. */}}
{{- $sources := list (dict "secret" (dict "name" $fallback "optional" true)) (dict "secret" (dict "name" (index . 1) "optional" true)) }}
{{- $volume = dict "name" (first .) "projected" (dict "sources" $sources) }}
{{- end }}
{{- $volumes = append $volumes $volume }}
{{- $mounts = append $mounts (dict "name" (first .) "mountPath" (print "/etc/raftmq/" (last .)) "readOnly" true) }}
{{- end }}
{{- end }}
{{- dict "volumes" $volumes "mounts" $mounts | toJson }}
{{- end }}

{{/* The value `definitions` as the text of a file. */}}
{{- define "raftmq.definitions" -}}
{{- with .Values.definitions }}{{ if kindIs "string" . }}{{ . }}{{ else }}{{ toPrettyJson . }}{{ end }}{{ end }}
{{- end }}
