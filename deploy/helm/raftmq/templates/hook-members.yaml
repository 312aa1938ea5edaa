{{- /* The new image must fit the cluster, and surplus nodes leave it before their pods end: see files/members.sh. */}}
{{- $state := include "raftmq.state" . | fromJson }}
{{- $name := include "raftmq.name" . }}
{{- $wanted := int .Values.replicas }}
{{- $present := int $state.running.replicas }}
{{- $shrinks := lt $wanted $present }}
{{- $jobs := list }}
{{- $queues := (include "raftmq.budgets" . | fromJson).queueMebibytes | default 0 | int }}

{{- /* To reach the API, the job needs the token and the certificate of the running pods. */}}
{{- if and .Release.IsUpgrade $present (or $state.isChecked $shrinks) }}
{{- $pod := $state.running.template.spec }}
{{- $container := first $pod.containers }}
{{- $surplus := ternary "remove" "refuse" (or $state.managesMembers (not $state.isChecked)) }}
{{- $arguments := list $surplus (ternary "stop" "warn" (and $state.isChecked $shrinks)) (ternary $queues 0 $state.isChecked) (ternary "check" "skip" $state.isChecked) }}
{{- $jobs = append $jobs (dict "name" "members" "hook" "pre-upgrade" "arguments" $arguments
  "env" $container.env "volumes" $pod.volumes "mounts" $container.volumeMounts) }}
{{- end }}

{{- /* Helm stores this job with the revision, and runs it before a rollback to it. */}}
{{- if $state.isLive }}
{{- $files := include "raftmq.files" (list . $state) | fromJson }}
{{- $jobs = append $jobs (dict "name" "rollback" "hook" "pre-rollback" "arguments" (list "remove" "warn" $queues "check")
  "env" (include "raftmq.environment" (list . $state) | fromYamlArray) "volumes" $files.volumes "mounts" $files.mounts) }}
{{- end }}

{{- range $job := $jobs }}
{{- /* A secret that is gone must not keep the job from starting. */}}
{{- range $job.env }}
{{- with dig "valueFrom" "secretKeyRef" dict . }}{{ $_ := set . "optional" true }}{{ end }}
{{- end }}
{{- $volumes := dict }}
{{- range $volume := $job.volumes }}
{{- if and .projected (eq .name "cluster-tls") }}{{ $_ := set $volumes .name $volume }}{{ end }}
{{- with or .secret .configMap }}{{ $_ := set . "optional" true }}{{ $_ := set $volumes $volume.name $volume }}{{ end }}
{{- end }}
{{- $mounts := list }}
{{- $mounted := list }}
{{- range $job.mounts }}
{{- if hasKey $volumes .name }}{{ $mounts = append $mounts . }}{{ $mounted = append $mounted (get $volumes .name) }}{{ end }}
{{- end }}
{{- /* In a command, Kubernetes reads $$ as $, and $(NAME) as a variable. */}}
{{- $script := $.Files.Get "files/members.sh" | replace "$" "$$" }}
{{- $domain := printf "%s-nodes.%s.svc.%s" $name $.Release.Namespace $.Values.cluster.domain }}
{{- $command := concat (list "bash" "-c" $script "members.sh" $name $domain $wanted) $job.arguments | toStrings }}
---
{{- include "raftmq.job" (dict "root" $ "name" $job.name "hook" $job.hook "weight" 2 "command" $command
  "env" $job.env "volumes" (uniq $mounted) "mounts" $mounts) }}
{{- end }}

{{- if and $state.isChecked $state.managesMembers }}
{{- range untilStep (int (add1 $wanted)) (int (add1 $present)) 1 }}
{{- with include "raftmq.find" (list $ "v1" "PersistentVolumeClaim" (printf "data-%s-%d" $name .)) | fromJson }}
---
# The job has removed this node, whose data can never return. Helm deletes the claim of this name before it creates the
# hook, and then deletes the hook. So no pod needs the permission to delete claims.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .metadata.name }}
  namespace: {{ quote $.Release.Namespace }}
  annotations:
    helm.sh/hook: post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
    # Kubernetes gives no volume to a claim with this annotation.
    pv.kubernetes.io/bind-completed: "yes"
# Helm 4 does not wait for the deletion, and then applies the hook to the old claim. That must change nothing.
spec:
  {{- pick .spec "accessModes" "resources" | toYaml | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
