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
{{- if eq .metadata.name $name }}
{{- $_ := set $state "running" .spec }}
{{- /* The version of the pods, if it is older than 0.7.0: by their chart, or by the tag of their image. */}}
{{- $chart := dig "metadata" "labels" "helm.sh/chart" "" . | trimPrefix "raftmq-" }}
{{- range list $chart ((first .spec.template.spec.containers).image | splitList ":" | last) }}
{{- if regexMatch `^0\.[0-6]\.` . }}{{ $_ := set $state "olderVersion" . }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- $isInstall := and $state.isLive (not $state.running) }}
{{- $runningVariables := "" }}
{{- with $state.running }}{{ $runningVariables = toJson (first .template.spec.containers).env }}{{ end }}

{{- /* The chart leaves a decision to `config` and `env` if they have one of its settings. */}}
{{- $settings := print (regexReplaceAll "(?m)^\\s*#.*" (.Values.config | default "") "") (toJson .Values.env) | lower }}
{{- $_ := set $state "hasOwnApiAccess" (regexMatch "bearer_token|allow_without_token" (print $settings (index (.Values.plugins | default dict) "rmqtt-http-api"))) }}
{{- $_ := set $state "hasOwnLogins" (regexMatch "require_login|allow_anonymous" $settings) }}
{{- $_ := set $state "hasOwnTlsWaiver" (contains "tls_required" $settings) }}

{{- /* A new release requires logins, because a sidecar can make every client local. An upgrade keeps the state. */}}
{{- $hasAnonymousGroup := contains "anonymous_group" (toJson .Values.definitions) }}
{{- $hadLogins := contains `{"name":"RAFTMQ_MQTT_REQUIRE_LOGIN","value":"true"}` $runningVariables }}
{{- $byDefault := and (or $hadLogins (and $isInstall (not $hasAnonymousGroup))) (not $state.hasOwnLogins) }}
{{- $_ := set $state "requiresLogin" (ternary .Values.mqtt.requireLogin $byDefault (kindIs "bool" .Values.mqtt.requireLogin)) }}

{{- /* `helm template` generates nothing unasked: each run would give other certificates to a running cluster. */}}
{{- $_ := set $state "hasOwnTls" (contains "rpc_tls_ca" (toJson .Values.env | lower) | or (regexMatch "(?m)^[^#]*tls_ca" (.Values.config | default ""))) }}
{{- $wantsToken := or (and $isInstall (not $state.hasOwnApiAccess)) (contains (printf `"%s-api-token"` $name) $runningVariables) }}
{{- $secrets := dict
  "certificates" (list .Values.cluster.tlsSecret .Values.cluster.generateCertificates (and $isInstall (not $state.hasOwnTls)) "node-certificates")
  "token" (list .Values.http.tokenSecret .Values.http.generateToken $wantsToken "api-token") }}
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
{{- $_ := set $state "waivesTls" (and (eq $state.tls "off") (eq $tls "optional") (not $state.hasOwnTls) (not $state.hasOwnTlsWaiver)) }}
{{- $_ := set $state "managesMembers" (and (eq $state.tls "required") (ne (toString .Values.cluster.manageMembers) "false")) }}
{{- $_ := set $state "hasPeersFile" (ne (toString .Values.cluster.peersFile) "false") }}
{{- $_ := set $state "isChecked" (and .Release.IsUpgrade (not .Values.skipChecks)) }}
{{- $_ := set . "raftmqState" $state }}
{{- end }}
{{- toJson .raftmqState }}
{{- end }}
