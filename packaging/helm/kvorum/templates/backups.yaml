{{- $backup := .Values.backup | default dict }}
{{- if and $backup.bucket $backup.existingClaim }}
{{- fail "set either backup.bucket or backup.existingClaim, not both" }}
{{- else if or $backup.bucket $backup.existingClaim }}
{{- $name := include "kvorum.name" . }}
{{- $programs := printf "%s-programs" $name }}
{{- $tool := list "node" "/programs/tool.mjs" }}
{{- $flags := $backup.flags | default list }}
{{- $snapshot := concat $tool (list "backup") $flags }}
{{- with $backup.keep }}{{ $snapshot = append $snapshot (printf "--keep=%v" .) }}{{ end }}
{{- $restore := concat $tool (list "restore") ($backup.restoreFlags | default list) }}
{{- range $task, $command := dict "backup" $snapshot "restore" $restore }}
{{- $schedule := ternary $backup.schedule "" (eq $task "backup") }}
---
# Without a schedule it is only a template for "kubectl create job --from".
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name | trunc 44 | trimSuffix "-" }}-{{ $task }}
  labels: {{- include "kvorum.labels" $ | nindent 4 }}
spec:
  schedule: {{ $schedule | default "0 0 31 2 *" | quote }}
  suspend: {{ empty $schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # Both commands continue where they were interrupted.
      backoffLimit: 3
      template: {{- include "kvorum.toolPod" (dict "root" $ "task" $task "command" $command "programs" $programs) | nindent 8 }}
{{- end }}
{{- if (.Values.archiver).enabled }}
{{- $command := concat $tool (list "backup" "--continuous") $flags }}
{{- with .Values.archiver.keep }}{{ $command = append $command (printf "--keep=%s" .) }}{{ end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-archiver
  labels: {{- include "kvorum.labels" . | nindent 4 }}
spec:
  replicas: 1
  # An archive has one writer at a time.
  strategy: { type: Recreate }
  selector:
    matchLabels:
      {{- include "kvorum.toolSelector" . | nindent 6 }}
      app.kubernetes.io/component: archiver
  template: {{- include "kvorum.toolPod" (dict "root" . "task" "archiver" "command" $command "programs" $programs) | nindent 4 }}
{{- end }}
{{- else if or $backup.schedule (.Values.archiver).enabled }}
{{- fail "backups and the archiver need backup.bucket or backup.existingClaim" }}
{{- end }}
