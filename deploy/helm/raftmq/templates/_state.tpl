{{/*
Decisions that depend on the objects in the cluster, as JSON. After `helm upgrade --reuse-values` from an older chart, newer
values are absent, so each of them has its default in the templates, too.
*/}}
{{- define "raftmq.state" -}}
{{- if not (hasKey . "raftmqState") }}
{{- $name := include "raftmq.name" . }}
{{- $sets := include "raftmq.find" (list . "apps/v1" "StatefulSet" "") | fromJson }}
{{- $state := dict "isLive" (hasKey $sets "items") "running" dict }}
{{- range $sets.items }}
{{- if eq .metadata.name $name }}{{ $_ := set $state "running" .spec }}{{ end }}
{{- end }}

{{- /* `helm template` generates nothing unasked: each run would give other certificates to a running cluster. */}}
{{- $_ := set $state "hasOwnTls" (contains "rpc_tls_ca" (toJson .Values.env | lower) | or (regexMatch "(?m)^[^#]*tls_ca" (.Values.config | default ""))) }}
{{- $isNew := and $state.isLive (not $state.running) (not $state.hasOwnTls) }}
{{- $secrets := dict
  "certificates" (list .Values.cluster.tlsSecret .Values.cluster.generateCertificates $isNew "node-certificates")
  "token" (list .Values.http.tokenSecret .Values.http.generateToken false "api-token") }}
{{- range $purpose, $choice := $secrets }}
{{- $secret := dict "name" (first $choice) }}
{{- if not $secret.name }}
{{- $generated := print $name "-" (last $choice) }}
{{- $found := include "raftmq.find" (list $ "v1" "Secret" $generated) | fromJson }}
{{- $data := $found.data }}
{{- /* Pods that have started without the hook use the fallback, so it becomes the secret. */}}
{{- $fallback := ternary (print $name "-first-certificates") "" (and $state.isLive (eq $purpose "certificates")) }}
{{- if and $fallback (not $data) }}{{ $data = (include "raftmq.find" (list $ "v1" "Secret" $fallback) | fromJson).data }}{{ end }}
{{- $isKept := or (and $data (not $found.data)) (dig "metadata" "annotations" "helm.sh/resource-policy" "" $found) }}
{{- $isHook := and $state.isLive (or (not $data) (dig "metadata" "annotations" "helm.sh/hook" "" $found)) }}
{{- $wish := index $choice 1 }}
{{- if ternary $wish (or $data (index $choice 2)) (kindIs "bool" $wish) }}
{{- $secret = dict "name" $generated "isGenerated" true "data" $data "isHook" $isHook "isKept" $isKept "fallback" $fallback }}
{{- end }}
{{- end }}
{{- $_ := set $state $purpose $secret }}
{{- end }}

{{- /* Nodes that have had their machine's memory as budget keep it: they may hold far more than the request. */}}
{{- with $state.running }}
{{- $container := first .template.spec.containers }}
{{- $isSized := or (dig "resources" "limits" "memory" "" $container) (contains "RAFTMQ_NODE_MAX_MEMORY" (toJson $container.env)) }}
{{- $_ := set $state "hasMachineBudget" (not $isSized) }}
{{- end }}

{{- $tls := ternary "optional" "required" (eq (toString .Values.cluster.tlsRequired) "false") }}
{{- $_ := set $state "tls" (ternary "off" $tls (empty $state.certificates.name)) }}
{{- $_ := set $state "managesMembers" (and (eq $state.tls "required") (ne (toString .Values.cluster.manageMembers) "false")) }}
{{- $_ := set $state "hasPeersFile" (ne (toString .Values.cluster.peersFile) "false") }}
{{- $_ := set $state "isChecked" (and .Release.IsUpgrade (not .Values.skipChecks)) }}
{{- $_ := set . "raftmqState" $state }}
{{- end }}
{{- toJson .raftmqState }}
{{- end }}
