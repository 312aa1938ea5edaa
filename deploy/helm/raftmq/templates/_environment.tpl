{{/* The members, one in each line. The argument is (list $ namespace). */}}
{{- define "raftmq.peers" -}}
{{- $root := first . }}
{{- $name := include "raftmq.name" $root }}
{{- $peers := list }}
{{- range $id := untilStep 1 (int (add1 $root.Values.replicas)) 1 }}
{{- $peers = append $peers (printf "%d@%s-%d.%s-nodes.%s.svc.%s:5363" $id $name $id $name (last $) $root.Values.cluster.domain) }}
{{- end }}
{{- join "\n" $peers }}
{{- end }}

{{/* The settings that the chart decides, as the variables of a container. The argument is (list $ state). */}}
{{- define "raftmq.environment" -}}
{{- $state := last . }}
{{- with first . -}}
- name: NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
- name: RAFTMQ_NODE_ID
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
- name: RAFTMQ_NODE_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- {name: RAFTMQ_PLATFORM, value: kubernetes}
{{- if not (regexMatch "(?im)^[^#\n]*\\bname\\s*=|cluster_name" (print .Values.config "\n" (toJson .Values.env))) }}
- {name: RAFTMQ_CLUSTER_NAME, value: "$(NAMESPACE)/{{ .Release.Name }}"}
{{- end }}
{{- if $state.hasPeersFile }}
- {name: RAFTMQ_CLUSTER_PEERS_FILE, value: /etc/raftmq/config/peers}
{{- else }}
- name: RAFTMQ_CLUSTER_PEERS
  value: {{ include "raftmq.peers" (list . "$(NAMESPACE)") | replace "\n" "," | quote }}
{{- end }}
- {name: RAFTMQ_CONFIG, value: /etc/raftmq/config/raftmq.toml}
- {name: RAFTMQ_PLUGINS_DIR, value: /etc/raftmq/plugins}
- {name: RAFTMQ_NODE_DATA_DIR, value: /var/lib/raftmq}
- {name: RAFTMQ_MQTT_ADDR, value: "{{ ternary .Values.bindAddress "127.0.0.1" .Values.mqtt.plain }}:1883"}
- {name: RAFTMQ_HTTP_ADDR, value: "{{ .Values.bindAddress }}:6060"}
- {name: RAFTMQ_RPC_ADDR, value: "{{ .Values.bindAddress }}:5363"}
{{- with (include "raftmq.budgets" . | fromJson).variables }}
# These follow the pod's memory request, volume, Service and grace period.
{{- range $variable, $value := . }}
- {name: {{ $variable }}, value: {{ quote $value }}}
{{- end }}
{{- end }}
{{- if $state.certificates.name }}
- {name: RAFTMQ_RPC_TLS_CA, value: /etc/raftmq/tls/cluster/ca.crt}
- {name: RAFTMQ_RPC_TLS_CERTIFICATE, value: /etc/raftmq/tls/cluster/tls.crt}
- {name: RAFTMQ_RPC_TLS_KEY, value: /etc/raftmq/tls/cluster/tls.key}
- {name: RAFTMQ_RPC_TLS_REQUIRED, value: {{ quote .Values.cluster.tlsRequired }}}
{{- if $state.managesMembers }}
- {name: RAFTMQ_CLUSTER_MANAGE_MEMBERS, value: "true"}
{{- end }}
{{- else if $state.waivesTls }}
- {name: RAFTMQ_RPC_TLS_REQUIRED, value: "false"}
{{- end }}
{{- if $state.requiresLogin }}
- {name: RAFTMQ_MQTT_REQUIRE_LOGIN, value: "true"}
{{- end }}
{{- if .Values.mqtt.tlsSecret }}
- {name: RAFTMQ_LISTENER_MQTTS_TRANSPORT, value: tls}
- {name: RAFTMQ_LISTENER_MQTTS_ADDR, value: "{{ .Values.bindAddress }}:8883"}
- {name: RAFTMQ_LISTENER_MQTTS_TLS_CERTIFICATE, value: /etc/raftmq/tls/mqtt/tls.crt}
- {name: RAFTMQ_LISTENER_MQTTS_TLS_KEY, value: /etc/raftmq/tls/mqtt/tls.key}
{{- end }}
{{- if .Values.http.tlsSecret }}
- {name: RAFTMQ_HTTP_TLS_CERTIFICATE, value: /etc/raftmq/tls/http/tls.crt}
- {name: RAFTMQ_HTTP_TLS_KEY, value: /etc/raftmq/tls/http/tls.key}
{{- end }}
{{- with $state.token.name }}
{{- /* `--no-hooks` generates no token. The API of each pod then serves only that pod. */}}
{{- $optional := ternary ", optional: true" "" (not (empty $state.token.isGenerated)) }}
- name: RAFTMQ_HTTP_BEARER_TOKEN
  valueFrom:
    secretKeyRef: {name: {{ quote . }}, key: token{{ $optional }}}
- name: RAFTMQ_HTTP_READ_ONLY_TOKEN
  valueFrom:
    secretKeyRef: {name: {{ quote . }}, key: read-only-token, optional: true}
# For `raftmq ctl --url` inside the pod.
- name: RAFTMQ_TOKEN
  valueFrom:
    secretKeyRef: {name: {{ quote . }}, key: token{{ $optional }}}
{{- end }}
{{- with .Values.env }}
{{ toYaml . }}
{{- end }}
{{- end }}
{{- end }}
