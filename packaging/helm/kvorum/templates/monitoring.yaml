{{- $monitoring := .Values.monitoring | default dict }}
{{- $labels := merge (include "kvorum.labels" . | fromYaml) ($monitoring.labels | default dict) }}
{{- if $monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "kvorum.name" . }}
  labels: {{ toJson $labels }}
spec:
  # Only the Service of the pods' names has this port, and it also lists the pods that are not ready.
  selector:
    matchLabels: {{- include "kvorum.selector" . | nindent 6 }}
  endpoints:
    - port: metrics
      # The alerts tell nodes apart by "instance" alone, and clusters by "job". A pod's address may change.
      relabelings:
        - { action: replace, sourceLabels: [pod], targetLabel: instance }
        - { action: replace, targetLabel: job, replacement: {{ .Release.Namespace }}/{{ include "kvorum.name" . }} }
        - { action: labeldrop, regex: pod }
{{- end }}
{{- if $monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "kvorum.name" . }}
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "files/alerts.yml" | required "the chart lacks files/alerts.yml" | nindent 2 }}
{{- end }}
