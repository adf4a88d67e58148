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
  # Each pod copies these when it is created, since its release may not know a directive that is added later.
  directives: {{ include "kvorum.directives" . | quote }}
  include: include /etc/kvorum/pod/directives
  # Only the pods of chart 0.5 read this, whenever their container starts. So it never changes.
  {{- $stored := (lookup "v1" "ConfigMap" .Release.Namespace (include "kvorum.name" .)).data | default dict }}
  values.conf: {{ dig "values.conf" .Values.config $stored | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kvorum.name" . }}-programs
  labels: {{- include "kvorum.labels" . | nindent 4 }}
data: {{- include "kvorum.programs" . | nindent 2 }}
