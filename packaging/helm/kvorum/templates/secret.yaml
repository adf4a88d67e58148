{{- if not .Values.auth.existingSecret }}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace (include "kvorum.name" .)).data | default dict }}
{{- $password := coalesce .Values.auth.password (get $stored "password" | b64dec) (randAlphaNum 32) }}
{{- $clusterSecret := coalesce .Values.auth.clusterSecret (get $stored "cluster-secret" | b64dec) (randAlphaNum 32) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "kvorum.name" . }}
  labels: {{- include "kvorum.labels" . | nindent 4 }}
stringData:
  password: {{ quote $password }}
  cluster-secret: {{ quote $clusterSecret }}
  secrets.conf: |
    requirepass {{ quote $password }}
    cluster-secret {{ quote $clusterSecret }}
    {{- with .Values.auth.previousPassword }}
    requirepass-previous {{ quote . }}
    {{- end }}
    {{- with .Values.auth.previousClusterSecret }}
    cluster-secret-previous {{ quote . }}
    {{- end }}
{{- end }}
