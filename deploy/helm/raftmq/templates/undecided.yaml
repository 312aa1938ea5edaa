{{- /*
Stops if the values leave open who gets in, and the chart must not choose. It renders nothing.

`helm install` chooses the closed way. `helm template` can generate no secret, and cannot tell an install from an upgrade.
In an upgrade from before 0.7.0, a token would blind Prometheus, and logins would lock out the devices.
*/}}
{{- $state := include "raftmq.state" . | fromJson }}
{{- $reasons := list }}

{{- if or (not $state.isLive) $state.olderVersion }}
{{- if not (or $state.token.name $state.hasOwnApiAccess (and (not $state.isLive) (kindIs "bool" .Values.http.generateToken))) }}
{{- $other := ternary "or http.generateToken=true, and give the token to Prometheus and your scripts. To keep the API open, add this to the value config: http.allow_without_token = true" "or http.generateToken=false for an API that serves only its own pod" $state.isLive }}
{{- $reasons = append $reasons (print "The HTTP API has no token. Set http.tokenSecret, " $other) }}
{{- end }}
{{- end }}

{{- /* In an upgrade, the job that runs `raftmq check` asks this question. It knows the listeners. */}}
{{- if not (or $state.isLive $state.hasOwnLogins (kindIs "bool" .Values.mqtt.requireLogin)) }}
{{- $reasons = append $reasons "Nothing says who may connect. Set mqtt.requireLogin=true. To admit everybody, add this to the value config: mqtt.allow_anonymous = true" }}
{{- end }}

{{- if and (eq $state.tls "off") (not (or $state.waivesTls $state.hasOwnTls $state.hasOwnTlsWaiver)) }}
{{- $other := ternary "and for a running cluster also cluster.tlsRequired=false" "or cluster.generateCertificates=true" (not (empty $state.running)) }}
{{- $other = ternary $other "with the files of 'raftmq cluster-ca'" $state.isLive }}
{{- $reasons = append $reasons (printf "The nodes have no certificates for each other. Set cluster.tlsSecret, %s. On a closed network, cluster.tlsRequired=false alone waives them" $other) }}
{{- end }}

{{- if and $reasons (not .Values.skipChecks) }}
{{- fail (printf "\n\nHelm has stopped before any change:\n- %s" (join "\n- " $reasons)) }}
{{- end }}
