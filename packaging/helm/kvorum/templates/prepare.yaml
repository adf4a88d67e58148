{{- if include "kvorum.hasUpdater" . }}
{{- $release := include "kvorum.name" . }}
{{- $name := printf "%s-prepare" $release }}
{{- $archives := (.Values.archiver).enabled | default false }}
{{- /* An upgrade goes without the Job if it is known to have nothing to do. A rollback cannot know that. */}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $release }}
{{- $shrinks := or (not $running) (gt (int ($running.spec).replicas) (int .Values.nodes)) }}
{{- $stops := and (not $archives) (lookup "apps/v1" "Deployment" .Release.Namespace (printf "%s-archiver" $release)) }}
{{- $hook := dict "helm.sh/hook" (ternary "pre-rollback" "pre-upgrade,pre-rollback" (empty (or $shrinks $stops))) }}
{{- $_ := set $hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" $name "labels" (include "kvorum.labels" . | fromYaml) "annotations" $hook }}
{{- $command := concat (list "node" "/programs/prepare.mjs") (include "kvorum.apiArguments" . | fromYamlArray) }}
{{- $command = concat $command (list (toString .Values.nodes) (ternary "keep-archive" "stop-archive" $archives)) }}
# Removes surplus nodes from the cluster before their pods stop, and ends archiving; see files/prepare.mjs.
apiVersion: batch/v1
kind: Job
metadata: {{ toJson (merge (dict "annotations" (dict "helm.sh/hook-weight" "1")) $metadata) }}
spec:
  backoffLimit: 0
  template: {{- include "kvorum.toolPod" (dict "root" . "task" "prepare" "command" $command "programs" $name "account" $name) | nindent 4 }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{ toJson $metadata }}
data: {{- include "kvorum.programs" . | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{ toJson $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $metadata }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ $release }}] }
  - { apiGroups: [apps], resources: [deployments], verbs: [get, delete], resourceNames: [{{ $release }}-archiver] }
  {{- /* Only the claims of surplus pods. A rollback may find any number of them, but a cluster has at most 1,024 members. */}}
  {{- $claims := list }}
  {{- range untilStep (int .Values.nodes) (int (max 1024 (add1 .Values.nodes))) 1 }}
  {{- $claims = append $claims (printf "data-%s-%d" $release .) }}
  {{- end }}
  - { apiGroups: [''], resources: [persistentvolumeclaims], verbs: [delete], resourceNames: {{ toJson $claims }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }} }
{{- end }}
