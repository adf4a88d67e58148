# Clients connect here, to any ready pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kvorum.name" . }}
  labels: {{- include "kvorum.labels" . | nindent 4 }}
spec:
  selector: {{- include "kvorum.selector" . | nindent 4 }}
  # A worker can lose or repeat a job if only one of its connections closes, so all of them go to one pod.
  sessionAffinity: ClientIP
  sessionAffinityConfig: { clientIP: { timeoutSeconds: 86400 } }
  ports:
    - { name: redis, port: 6379, targetPort: redis }
    {{- if include "kvorum.hasSentinelPort" . }}
    - { name: sentinel, port: 26379, targetPort: sentinel }
    {{- end }}
---
# Gives each pod its DNS name. A pod needs the name before it is ready, in order to join.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kvorum.name" . }}-nodes
  labels: {{- include "kvorum.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "kvorum.selector" . | nindent 4 }}
  ports:
    - { name: redis, port: 6379, targetPort: redis }
    - { name: shard, port: 11379, targetPort: shard }
    - { name: bus, port: 16379, targetPort: bus }
    - { name: metrics, port: 9121, targetPort: metrics }
