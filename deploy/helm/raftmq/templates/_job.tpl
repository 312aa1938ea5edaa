{{/*
A hook that runs one command beside the pods. The argument has root, name, hook, weight, command, env, volumes and mounts.
Its pod lacks the labels that the services select.
*/}}
{{- define "raftmq.job" -}}
{{- $values := .root.Values }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "raftmq.name" .root }}-{{ .name }}
  {{- include "raftmq.metadata" .root | nindent 2 }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-weight: {{ quote .weight }}
    # A job that has failed stays until the next attempt, for Helm before 3.18, which does not print its log.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # Below the five minutes for which Helm waits.
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- $labels := dict "app.kubernetes.io/name" "raftmq-hook" "apps.kubernetes.io/pod-index" "1" }}
        {{- merge $labels ($values.jobLabels | default dict) $values.podLabels | toYaml | nindent 8 }}
      {{- with merge dict ($values.jobAnnotations | default dict) ($values.podAnnotations | default dict) }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        {{- toYaml $values.podSecurityContext | nindent 8 }}
      {{- range $field := list "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" }}
      {{- with index $values $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with ($values.affinity | default dict).nodeAffinity }}
      {{- dict "affinity" (dict "nodeAffinity" .) | toYaml | nindent 6 }}
      {{- end }}
      containers:
        - name: {{ .name }}
          image: {{ include "raftmq.image" .root }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          command:
            {{- toYaml .command | nindent 12 }}
          env:
            {{- toYaml .env | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            {{- with ($values.resources | default dict).limits }}
            limits:
              {{- toYaml . | nindent 14 }}
            {{- end }}
          securityContext:
            {{- toYaml $values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftmq}
            {{- toYaml .mounts | nindent 12 }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- toYaml .volumes | nindent 8 }}
{{- end }}
