{{- /* "helm upgrade --reuse-values" from a chart without an updater has no such section. */}}
{{- $updater := .Values.updater | default (dict "enabled" true "resources" dict) }}
{{- if $updater.enabled }}
{{- $name := printf "%s-updater" (include "kvorum.name" .) }}
{{- $account := "/var/run/secrets/kubernetes.io/serviceaccount" }}
{{- $pods := list }}
{{- range until (int .Values.nodes) }}
{{- $pods = append $pods (printf "%s-%d" (include "kvorum.name" $) .) }}
{{- end }}
# Replaces outdated pods one at a time; files/updater.mjs says why Kubernetes cannot.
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
        checksum/program: {{ .Files.Get "files/updater.mjs" | sha256sum | quote }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: updater
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [node, /updater/updater.mjs]
          args:
            - https://kubernetes.default.svc
            - {{ $account }}/token
            - {{ .Release.Namespace | quote }}
            - {{ include "kvorum.name" . }}
          env:
            - { name: NODE_EXTRA_CA_CERTS, value: {{ $account }}/ca.crt }
          resources: {{ toJson $updater.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: program, mountPath: /updater, readOnly: true }
      volumes:
        - name: program
          configMap: { name: {{ $name }} }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "kvorum.updaterSelector" . | nindent 4 }}
data:
  updater.mjs: {{ .Files.Get "files/updater.mjs" | quote }}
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
