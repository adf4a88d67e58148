{{/* The name leaves room for the suffixes that the chart and Kubernetes add. */}}
{{- define "kvorum.name" -}}
{{- $name := ternary .Release.Name (printf "%s-kvorum" .Release.Name) (contains "kvorum" .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "kvorum.selector" -}}
app.kubernetes.io/name: kvorum
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* It differs from the selector of the nodes, so that neither the Services nor the disruption budget count the updater. */}}
{{- define "kvorum.updaterSelector" -}}
app.kubernetes.io/name: kvorum-updater
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "kvorum.labels" -}}
{{ include "kvorum.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* The DNS domain of the pods. */}}
{{- define "kvorum.domain" -}}
{{ include "kvorum.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end -}}
