{{/* The pods that run a subcommand of kvorum against the cluster. The network policy admits them by these labels. */}}
{{- define "kvorum.toolSelector" -}}
app.kubernetes.io/name: kvorum-tool
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/*
The files with which a tool connects to the port 6379, by their flags and with their paths in a node's pod. There are none
if that port has no TLS. They are read from the directives, since TLS may be set through "tls" or through "config".
*/}}
{{- define "kvorum.tlsFiles" -}}
{{- $set := dict }}
{{- range include "kvorum.directives" . | splitList "\n" }}
{{- $words := regexSplit `\s+` (trim .) 2 }}
{{- $_ := set $set (first $words | lower) (last $words | trimAll `"'`) }}
{{- end }}
{{- $files := dict }}
{{- if eq (get $set "tls-port") "6379" }}
{{- $_ := set $files "--cacert" (get $set "tls-ca-cert-file") }}
{{- $own := ternary "tls" "tls-client" (empty (get $set "tls-client-cert-file")) }}
{{- $_ := set $files "--cert" (get $set (print $own "-cert-file")) }}
{{- $_ := set $files "--key" (get $set (print $own "-key-file")) }}
{{- end }}
{{- toJson $files }}
{{- end -}}

{{- define "kvorum.tlsFlags" -}}
{{- with include "kvorum.tlsFiles" . | fromJson }} --tls{{ range $flag, $path := . }}{{ with $path }} {{ $flag }} {{ . }}{{ end }}{{ end }}{{ end }}
{{- end -}}

{{/*
What a tool's pod needs for TLS: its "flags", and the "volumes" and "mounts" of those among extraVolumes that have the files.
They get other names and paths than in a node's pod, so that they cannot collide with the tool's own.
*/}}
{{- define "kvorum.toolTls" -}}
{{- $files := include "kvorum.tlsFiles" . | fromJson }}
{{- $flags := ternary list (list "--tls") (empty $files) }}
{{- $mounts := dict }}
{{- $volumes := dict }}
{{- range $flag, $path := $files }}
{{- $shown := $path }}
{{- range $mount := $.Values.extraVolumeMounts }}
{{- if hasPrefix (print (clean $mount.mountPath) "/") (print $path "/") }}
{{- $shown = print "/node" $path }}
{{- range $i, $volume := $.Values.extraVolumes }}
{{- if eq $volume.name $mount.name }}
{{- $name := printf "extra-%d" $i }}
{{- $_ := set $mounts $mount.mountPath (merge (dict "name" $name "mountPath" (print "/node" $mount.mountPath) "readOnly" true) $mount) }}
{{- $_ := set $volumes $name (merge (dict "name" $name) (deepCopy $volume) (ternary (dict "secret" (dict "optional" true)) dict (hasKey $volume "secret"))) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if $path }}{{ $flags = concat $flags (list $flag $shown) }}{{ end }}
{{- end }}
{{- toJson (dict "flags" $flags "mounts" $mounts "volumes" $volumes) }}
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
{{- $toolTls := include "kvorum.toolTls" .root | fromJson }}
{{- $command = concat $command $toolTls.flags }}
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
        {{- range $toolTls.mounts }}
        - {{ toJson . }}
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
    {{- range $toolTls.volumes }}
    - {{ toJson . }}
    {{- end }}
    {{- with $backup.encryptionSecret }}
    - { name: encryption, secret: { secretName: {{ quote . }} } }
    {{- end }}
    {{- with $backup.existingClaim }}
    - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
    {{- end }}
{{- end -}}
