{{/*
An object of the release's namespace as JSON, or without a name the list of its kind. The result is {} if there is no such
object, and always under `helm template`. The argument is (list $ apiVersion kind name).
*/}}
{{- define "raftmq.find" -}}
{{ lookup (index . 1) (index . 2) (first .).Release.Namespace (index . 3) | toJson }}
{{- end }}
