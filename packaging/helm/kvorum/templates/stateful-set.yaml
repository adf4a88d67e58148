{{- $firstSize := .Values.storage.firstSize | default .Values.storage.size }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kvorum.name" .) }}
{{- $firstSize = (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- end }}
{{- $extraPaths := list }}
{{- range .Values.extraVolumeMounts }}{{ $extraPaths = append $extraPaths .mountPath }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "kvorum.name" . }}
  labels: {{- include "kvorum.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "kvorum.name" . }}-nodes
  replicas: {{ .Values.nodes }}
  # The pods need each other to found the cluster and to recover, so they start together.
  podManagementPolicy: Parallel
  # A rolling update of parallel pods may stop one while another is down, so the updater replaces them instead. The null
  # removes the default that Kubernetes has added to a StatefulSet with rolling updates.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  # The updater stops the next pod only when the others have been ready for this long.
  minReadySeconds: {{ .Values.minReadySeconds | default 30 }}
  selector:
    matchLabels: {{- include "kvorum.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "kvorum.labels" . | nindent 8 }}
      annotations:
        # The list of seeds is left out, so that adding a pod does not restart the others.
        checksum/config: {{ print (include "kvorum.directives" .) (toJson .Values.auth) | sha256sum | quote }}
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: pod-config,scratch-files
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 120
      {{- include "kvorum.pod" . | nindent 6 }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.zones.label }}
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zones.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{- include "kvorum.selector" . | nindent 14 }}
      {{- if .Values.onePodPerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "kvorum.selector" . | nindent 18 }}
      {{- end }}
      initContainers:
        # It runs again after a restart of the machine, and must then keep the first copy.
        - name: copy-directives
          {{- include "kvorum.container" . | nindent 10 }}
          command: [sh, -ec, 'cd /pod; [ -e directives ] || { cp /shared/directives draft; mv draft directives; }']
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: shared-config, mountPath: /shared, readOnly: true }
            - { name: pod-config, mountPath: /pod }
      containers:
        - name: kvorum
          {{- include "kvorum.container" . | nindent 10 }}
          # A node's identity is in its volume, and the others find it by name, so its IP address may change.
          args:
            - /etc/kvorum/kvorum.conf
            - --cluster-announce-ip=$(POD_NAME).{{ include "kvorum.domain" . }}
            - --rack=$(ZONE)
            - --metrics-bind=$(POD_IP)
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: POD_IP
              valueFrom:
                fieldRef: { fieldPath: status.podIP }
            - name: ZONE
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['{{ .Values.zones.label }}']" }
          ports:
            - { name: redis, containerPort: 6379 }
            - { name: shard, containerPort: 11379 }
            - { name: bus, containerPort: 16379 }
            - { name: metrics, containerPort: 9121 }
            {{- if include "kvorum.hasSentinelPort" . }}
            - { name: sentinel, containerPort: 26379 }
            {{- end }}
          # The port opens after the write-ahead log has been replayed, or an RDB file imported.
          startupProbe:
            httpGet: { path: /live, port: metrics }
            periodSeconds: 2
            failureThreshold: 1800
          # A long command blocks the node for a while, and a restart would only make that worse.
          livenessProbe:
            httpGet: { path: /live, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          # The Service sends new clients to a pod that hangs or has lost the others until this has failed.
          readinessProbe:
            httpGet: { path: /ready, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /etc/kvorum/conf.d, readOnly: true }
            - { name: pod-config, mountPath: /etc/kvorum/pod, readOnly: true }
            {{- if not (has "/tmp" $extraPaths) }}
            - { name: scratch-files, mountPath: /tmp }
            {{- end }}
            {{- if (.Values.tls).existingSecret }}
            - { name: node-certificates, mountPath: /etc/kvorum/certificates, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          projected:
            sources:
              - configMap:
                  name: {{ include "kvorum.name" . }}
                  items: [{ key: cluster.conf, path: cluster.conf }, { key: include, path: values.conf }]
              - secret:
                  name: {{ .Values.auth.existingSecret | default (include "kvorum.name" .) }}
                  items: [{ key: secrets.conf, path: secrets.conf }]
        - { name: shared-config, configMap: { name: {{ include "kvorum.name" . }} } }
        - { name: pod-config, emptyDir: {} }
        - { name: scratch-files, emptyDir: {} }
        {{- with (.Values.tls).existingSecret }}
        - { name: node-certificates, secret: { secretName: {{ quote . }} } }
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            # Kubernetes refuses a change of this size, so the updater grows the claims instead.
            storage: {{ $firstSize }}
