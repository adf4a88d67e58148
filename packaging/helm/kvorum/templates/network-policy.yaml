{{- if (.Values.networkPolicy).enabled }}
{{- $policy := .Values.networkPolicy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "kvorum.name" . }}
  labels: {{- include "kvorum.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "kvorum.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "kvorum.selector" . | nindent 14 }}
    - from:
        - podSelector:
            matchLabels: {{- include "kvorum.toolSelector" . | nindent 14 }}
        {{- $policy.clients | default (list (dict "podSelector" dict)) | toYaml | nindent 8 }}
      ports:
        - { port: 6379 }
        # Each of at most 256 shards has a port.
        - { port: 11379, endPort: 11634 }
        - { port: 26379 }
    - from: {{ $policy.monitors | default (list (dict "namespaceSelector" dict)) | toJson }}
      ports:
        - { port: 9121 }
{{- end }}
