{{/* A quantity of Kubernetes, such as 1.5Gi, in whole MiB. */}}
{{- define "raftmq.mebibytes" -}}
{{- $text := toString . }}
{{- $unit := regexFind "[A-Za-z]+$" $text }}
{{- $factors := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- if not (hasKey $factors $unit) }}{{ fail (printf "%q is no size: write it like 512Mi or 10Gi" $text) }}{{ end }}
{{- divf (mulf (trimSuffix $unit $text) (get $factors $unit)) 1048576 | floor | int64 }}
{{- end }}

{{/*
Settings that follow from the pod's resources, Service and grace period, as JSON: `variables`, and `queueMebibytes` if the chart
decides the size of the queues. A setting in `config` or `env` wins.
*/}}
{{- define "raftmq.budgets" -}}
{{- $own := print (regexReplaceAll "#.*" (.Values.config | default "") "") (toJson .Values.env) | lower }}
{{- $budgets := dict "variables" dict }}
{{- $limit := dig "limits" "memory" "" (.Values.resources | default dict) }}
{{- $memory := $limit | default (dig "requests" "memory" "" (.Values.resources | default dict)) }}
{{- if and (not $limit) (include "raftmq.state" . | fromJson).hasMachineBudget (not (contains "max_memory" $own)) }}
{{- $_ := set $budgets "isUnbounded" true }}
{{- else if and $memory (not (contains "max_memory" $own)) }}
{{- /* 64 MiB is the smallest budget. A node reads a limit from its control group. */}}
{{- $memory = max 64 (include "raftmq.mebibytes" $memory) }}
{{- if not $limit }}{{ $_ := set $budgets.variables "RAFTMQ_NODE_MAX_MEMORY" (printf "%dMiB" $memory) }}{{ end }}
{{- if not (contains "max_queued_bytes" $own) }}
{{- /* The queues get a quarter of the memory, and need three times their size on disk. */}}
{{- $volume := max 4 (include "raftmq.mebibytes" .Values.persistence.size) }}
{{- $_ := set $budgets "queueMebibytes" (div (min $memory $volume) 4) }}
{{- if lt $volume $memory }}
{{- $_ := set $budgets.variables "RAFTMQ_MQTT_MAX_QUEUED_BYTES" (printf "%dMiB" $budgets.queueMebibytes) }}
{{- end }}
{{- end }}
{{- end }}
{{- if not (contains "stop_wait" $own) }}
{{- /* The preStop hook takes 5 s, and the stop itself up to 10 s. */}}
{{- $_ := set $budgets.variables "RAFTMQ_NODE_STOP_WAIT" (printf "%ds" (max 0 (sub .Values.terminationGracePeriodSeconds 20))) }}
{{- end }}
{{- if not (contains "auto_drain" $own) }}
{{- /* The Service leads the clients of a drained pod to the others. */}}
{{- $_ := set $budgets.variables "RAFTMQ_CLUSTER_AUTO_DRAIN" "true" }}
{{- end }}
{{- toJson $budgets }}
{{- end }}
