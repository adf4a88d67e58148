apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kvorum.name" . }}
  labels: {{- include "kvorum.labels" . | nindent 4 }}
data:
  {{- $seeds := list }}
  {{- range until (int .Values.nodes) }}
  {{- $seeds = append $seeds (printf "%s-%d.%s:6379" (include "kvorum.name" $) . (include "kvorum.domain" $)) }}
  {{- end }}
  # The first pod founds the cluster only if no other pod has one, so losing its volume cannot split the cluster.
  cluster.conf: |
    join {{ join "," $seeds }}
    cluster-bootstrap yes
    replicas {{ .Values.replicationFactor }}
    shutdown-delay 5000
  values.conf: {{ .Values.config | quote }}
