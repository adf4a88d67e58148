{{/* The pods that run a subcommand of kvorum against the cluster. The network policy admits them by these labels. */}}
{{- define "kvorum.toolSelector" -}}
app.kubernetes.io/name: kvorum-tool
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "kvorum.tlsFlags" -}}
--cacert /etc/kvorum/certificates/ca.crt --cert /etc/kvorum/certificates/tls.crt --key /etc/kvorum/certificates/tls.key
{{- end -}}

{{/*
The template of such a pod. It takes "root", the context; "task", its name; "programs", the ConfigMap with the programs;
"command", to which it adds the login; and "account" if it uses the Kubernetes API. Otherwise it gets the server and the backups.
*/}}
{{- define "kvorum.toolPod" -}}
{{- $values := .root.Values }}
{{- $name := include "kvorum.name" .root }}
{{- $backup := ternary $values.backup dict (empty .account) }}
{{- $login := ($values.tools).existingSecret }}
{{- $tls := ($values.tls).existingSecret }}
{{- $command := .command }}
{{- if $login }}{{ $command = append $command "--user=$(KVORUM_USER)" }}{{ end }}
{{- if $tls }}{{ $command = concat $command (splitList " " (include "kvorum.tlsFlags" .root)) }}{{ end }}
{{- if $backup.encryptionSecret }}{{ $command = append $command "--encryption-key-file=/encryption/key" }}{{ end }}
{{- if not .account }}
{{- $server := printf "--server=%s.%s.svc:6379" $name .root.Release.Namespace }}
{{- /* A restore needs every node, and must go on while none is ready. */}}
{{- if eq .task "restore" }}{{ $server = printf "--server=%s-0.%s:6379" $name (include "kvorum.domain" .root) }}{{ end }}
{{- /* The tool refuses a folder with other files, and the root of a volume has lost+found. */}}
{{- $command = concat $command (list $server ($backup.bucket | default "/backups/kvorum")) }}
{{- end -}}
metadata:
  labels:
    {{- include "kvorum.toolSelector" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .task }}
  annotations:
    # The archiver must restart to get a new password.
    checksum/login: {{ print (toJson $values.auth) (toJson $values.podAnnotations) | sha256sum | quote }}
spec:
  restartPolicy: {{ if eq .task "archiver" }}Always{{ else }}Never{{ end }}
  {{- with .account | default $backup.serviceAccountName }}
  serviceAccountName: {{ . }}
  {{- end }}
  automountServiceAccountToken: {{ not (empty .account) }}
  {{- include "kvorum.pod" .root | nindent 2 }}
  containers:
    - name: {{ .task }}
      {{- include "kvorum.container" .root | nindent 6 }}
      command: {{ toJson $command }}
      env:
        - { name: TMPDIR, value: /tmp }
        {{- if .account }}
        - {{ include "kvorum.apiAuthority" .root }}
        {{- end }}
        {{- with $login }}
        - { name: KVORUM_USER, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: user } } }
        - { name: KVORUM_AUTH, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: password } } }
        {{- end }}
      {{- with $backup.envSecret }}
      envFrom: [{ secretRef: { name: {{ quote . }} } }]
      {{- end }}
      resources: {{ toJson (($values.tools).resources | default dict) }}
      volumeMounts:
        - { name: programs, mountPath: /programs, readOnly: true }
        - { name: secrets, mountPath: /secrets, readOnly: true }
        - { name: scratch-files, mountPath: /tmp }
        {{- if $tls }}
        - { name: certificates, mountPath: /etc/kvorum/certificates, readOnly: true }
        {{- end }}
        {{- if $backup.encryptionSecret }}
        - { name: encryption, mountPath: /encryption, readOnly: true }
        {{- end }}
        {{- if $backup.existingClaim }}
        - { name: backups, mountPath: /backups }
        {{- end }}
  volumes:
    - { name: programs, configMap: { name: {{ .programs }} } }
    # Argo CD runs the hook before the first install too, when the Secrets may not exist yet.
    - { name: secrets, secret: { secretName: {{ $values.auth.existingSecret | default $name | quote }}, optional: true } }
    - { name: scratch-files, emptyDir: {} }
    {{- with $tls }}
    - { name: certificates, secret: { secretName: {{ quote . }}, optional: true } }
    {{- end }}
    {{- with $backup.encryptionSecret }}
    - { name: encryption, secret: { secretName: {{ quote . }} } }
    {{- end }}
    {{- with $backup.existingClaim }}
    - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
    {{- end }}
{{- end -}}
