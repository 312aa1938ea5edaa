{{- /* Stops an upgrade whose danger shows in the objects of the cluster. It renders nothing. */}}
{{- $state := include "raftmq.state" . | fromJson }}
{{- if and $state.isChecked $state.running }}
{{- $name := include "raftmq.name" . }}
{{- $wanted := int .Values.replicas }}
{{- $present := int $state.running.replicas }}
{{- $reasons := list }}

{{- $tls := $state.tls }}
{{- range untilStep 1 (int (add1 (min $wanted $present))) 1 }}
{{- $podName := print $name "-" . }}
{{- $pod := include "raftmq.find" (list $ "v1" "Pod" $podName) | fromJson }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = not $pod.metadata.deletionTimestamp }}{{ end }}
{{- end }}
{{- if not $isReady }}
{{- $reasons = append $reasons (printf "The pod %s is %s, so the restart of another one could stop the service. See: kubectl describe pod %s" $podName (ternary "missing" "not ready" (empty $pod)) $podName) }}
{{- else if gt $wanted 1 }}
{{- $podTls := "off" }}
{{- range $pod.spec.containers }}
{{- $hasCertificates := contains "RAFTMQ_RPC_TLS_CA" (toJson .env) }}
{{- range .env }}
{{- if and $hasCertificates (eq .name "RAFTMQ_RPC_TLS_REQUIRED") }}{{ $podTls = ternary "optional" "required" (eq (toString .value) "false") }}{{ end }}
{{- end }}
{{- end }}
{{- if and (not $state.hasOwnTls) (has (print $podTls " " $tls) (list "off required" "required off")) }}
{{- $reasons = append $reasons (printf "TLS between the nodes would change from %s to %s, and old and new pods could not talk. Upgrade with the certificates and cluster.tlsRequired=false first, and wait for the rollout" $podTls $tls) }}
{{- end }}
{{- end }}
{{- end }}

{{- if $present }}
{{- range untilStep (int (add1 $present)) (int (add1 $wanted)) 1 }}
{{- $claim := printf "data-%s-%d" $name . }}
{{- if dig "status" "phase" "" (include "raftmq.find" (list $ "v1" "PersistentVolumeClaim" $claim) | fromJson) | eq "Bound" }}
{{- $reasons = append $reasons (printf "The claim %s is left from an earlier pod, and a removed node cannot return with its data. If raftmq ctl nodes does not list node %d: kubectl delete pvc %s" $claim . $claim) }}
{{- end }}
{{- end }}
{{- end }}

{{- range concat (list .Values.cluster.tlsSecret .Values.mqtt.tlsSecret .Values.http.tlsSecret .Values.http.tokenSecret) (.Values.secrets | default list) | compact }}
{{- if not (include "raftmq.find" (list $ "v1" "Secret" .) | fromJson) }}
{{- $reasons = append $reasons (printf "The secret %s does not exist" .) }}
{{- end }}
{{- end }}

{{- with uniq $reasons }}
{{- fail (printf "\n\nThe upgrade has stopped before any change:\n- %s\nFor a repair, --set skipChecks=true skips all checks." (join "\n- " .)) }}
{{- end }}
{{- end }}
