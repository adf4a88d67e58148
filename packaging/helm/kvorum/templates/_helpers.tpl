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

{{/*
"helm upgrade --reuse-values" takes no defaults from a newer chart. So the templates read the values that chart 0.5
lacks as (.Values.section).name, which allows the section to be missing.
*/}}
{{- define "kvorum.hasUpdater" -}}
{{ if or (not .Values.updater) .Values.updater.enabled }}yes{{ end }}
{{- end -}}

{{/* The directives whose change restarts the pods. Those of "config" come last, so that they override the others. */}}
{{- define "kvorum.directives" -}}
{{- if or .Values.emulateStandalone (.Values.sentinel).enabled }}
emulate-standalone yes
{{- end }}
{{- with .Values.shards }}
shards {{ . }}
{{- end }}
{{- if (.Values.sentinel).enabled }}
sentinel-master-name {{ .Values.sentinel.masterName | default "mymaster" }}
{{- end }}
{{- if include "kvorum.hasSentinelPort" . }}
sentinel-port 26379
{{- end }}
{{- if (.Values.tls).existingSecret }}
port 0
tls-port 6379
cluster-shard-tls-port 11379
tls-cluster yes
tls-auth-clients {{ if .Values.tls.authClients }}yes{{ else }}no{{ end }}
tls-cert-file /etc/kvorum/certificates/tls.crt
tls-key-file /etc/kvorum/certificates/tls.key
tls-ca-cert-file /etc/kvorum/certificates/ca.crt
{{- end }}
{{ .Values.config }}
{{- end -}}

{{/* That port has no TLS. */}}
{{- define "kvorum.hasSentinelPort" -}}
{{ if and (.Values.sentinel).enabled (not (.Values.tls).existingSecret) }}yes{{ end }}
{{- end -}}

{{/* What all pods of the chart have in common, and all their containers. */}}
{{- define "kvorum.pod" -}}
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end -}}

{{- define "kvorum.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{- define "kvorum.programs" -}}
{{ (.Files.Glob "files/*.mjs").AsConfig }}
{{- end -}}

{{/* The first arguments of a program that uses the Kubernetes API, and the variable by which it trusts the API. */}}
{{- define "kvorum.apiArguments" -}}
- https://kubernetes.default.svc
- /var/run/secrets/kubernetes.io/serviceaccount/token
- {{ .Release.Namespace | quote }}
- {{ include "kvorum.name" . }}
{{- end -}}

{{- define "kvorum.apiAuthority" -}}
{ name: NODE_EXTRA_CA_CERTS, value: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt }
{{- end -}}
