{{- if include "kvorum.hasUpdater" . }}
{{- $name := printf "%s-updater" (include "kvorum.name" .) }}
{{- $pods := list }}
{{- $claims := list }}
{{- range until (int .Values.nodes) }}
{{- $pods = append $pods (printf "%s-%d" (include "kvorum.name" $) .) }}
{{- $claims = append $claims (printf "data-%s" (last $pods)) }}
{{- end }}
# Replaces outdated pods one at a time, and grows their volumes; files/updater.mjs says why Kubernetes cannot.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "kvorum.updaterSelector" . | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- include "kvorum.updaterSelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "kvorum.updaterSelector" . | nindent 8 }}
      annotations:
        checksum/program: {{ include "kvorum.programs" . | sha256sum | quote }}
    spec:
      serviceAccountName: {{ $name }}
      {{- include "kvorum.pod" . | nindent 6 }}
      containers:
        - name: updater
          {{- include "kvorum.container" . | nindent 10 }}
          command: [node, /programs/updater.mjs]
          args:
            {{- include "kvorum.apiArguments" . | nindent 12 }}
            - {{ .Values.storage.size | quote }}
          env:
            - {{ include "kvorum.apiAuthority" . }}
          resources: {{ toJson ((.Values.updater).resources | default dict) }}
          volumeMounts:
            - { name: programs, mountPath: /programs, readOnly: true }
      volumes:
        - { name: programs, configMap: { name: {{ include "kvorum.name" . }}-programs } }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "kvorum.updaterSelector" . | nindent 4 }}
---
# The updater may not delete pods, because a deletion ignores the disruption budget.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "kvorum.updaterSelector" . | nindent 4 }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ include "kvorum.name" . }}] }
  - { apiGroups: [''], resources: [pods], verbs: [get], resourceNames: {{ toJson $pods }} }
  - { apiGroups: [''], resources: [pods/eviction], verbs: [create], resourceNames: {{ toJson $pods }} }
  - { apiGroups: [''], resources: [persistentvolumeclaims], verbs: [get, patch], resourceNames: {{ toJson $claims }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "kvorum.updaterSelector" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }} }
{{- end }}
