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
  minReadySeconds: 30
  selector:
    matchLabels: {{- include "kvorum.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "kvorum.labels" . | nindent 8 }}
      annotations:
        # The list of seeds is left out, so that adding a pod does not restart the others.
        checksum/config: {{ print .Values.config (toJson .Values.auth) | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 120
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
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
      containers:
        - name: kvorum
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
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
          readinessProbe:
            httpGet: { path: /ready, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /etc/kvorum/conf.d, readOnly: true }
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          projected:
            sources:
              - configMap:
                  name: {{ include "kvorum.name" . }}
              - secret:
                  name: {{ .Values.auth.existingSecret | default (include "kvorum.name" .) }}
                  items: [{ key: secrets.conf, path: secrets.conf }]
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
            storage: {{ .Values.storage.size }}
