{{- include "naru.checkUpgrade" . }}
{{- $name := include "naru.name" . }}
{{- $scheme := include "naru.scheme" . }}
{{- $url := printf "%s://$(POD_NAME).%s:%d" $scheme (include "naru.peerDomain" .) (int .Values.port) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "naru.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  # No broker is ready without a quorum, so pods that start one after another would wait forever.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "naru.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "naru.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      automountServiceAccountToken: false
      # A service named `naru` would otherwise set variables such as NARU_PORT.
      enableServiceLinks: false
      {{- /* `helm upgrade --reuse-values` from an older chart has neither value. */}}
      {{- $mayHaveProxies := regexMatch "--trusted-proxies|NARU_TRUSTED_PROXIES|--config" (toJson (list .Values.extraArgs .Values.extraEnv)) }}
      {{- $noticeMs := ternary (ternary 9000 5000 $mayHaveProxies) .Values.stopNoticeMs (kindIs "invalid" .Values.stopNoticeMs) | int }}
      {{- $graceSeconds := .Values.terminationGracePeriodSeconds | default 180 | int }}
      {{- if lt (mul $graceSeconds 1000) (add $noticeMs (int .Values.drainMs) 15000) }}
      {{- fail "terminationGracePeriodSeconds must exceed stopNoticeMs plus drainMs by at least 15 seconds" }}
      {{- end }}
      terminationGracePeriodSeconds: {{ $graceSeconds }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "naru.selectorLabels" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "naru.selectorLabels" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "naru.selectorLabels" . | nindent 14 }}
      containers:
        - name: naru
          image: "{{ required "set image.repository to the registry path to which you pushed the Naru image" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - serve
            # The broker creates this subdirectory itself, because root owns the top of the volume.
            - --data=/var/lib/naru/data
            - {{ printf "--host=%s" (.Values.listenAddress | default "0.0.0.0") | quote }}
            - --port={{ .Values.port }}
            - --node-id=hostname
            - --advertise={{ $url }}
            - --seeds={{ include "naru.seeds" . }}
            - {{ printf "--hosts=%s" (concat (list $name (printf "%s.%s" $name .Release.Namespace) (printf "%s.%s.svc" $name .Release.Namespace) (printf "%s.%s.svc.cluster.local" $name .Release.Namespace)) .Values.hosts | join ",") | quote }}
            - --cluster-secret-file=/etc/naru/secrets/cluster-secret
            - --admin-key-file=/etc/naru/secrets/admin-key
            {{- if .Values.tls.secretName }}
            - --tls-cert=/etc/naru/tls/tls.crt
            - --tls-key=/etc/naru/tls/tls.key
            - --tls-ca=/etc/naru/tls/ca.crt
            {{- end }}
            {{- with include "naru.kafkaPort" . }}
            - --kafka-port={{ . }}
            {{- if $.Values.kafka.plaintext }}
            - --kafka-plaintext=true
            {{- else if not $.Values.tls.secretName }}
            {{- fail "kafka.enabled needs tls.secretName, or kafka.plaintext=true on a trusted network" }}
            {{- end }}
            {{- end }}
            {{- with .Values.drainMs }}
            - --drain-ms={{ int . }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NARU_STOP_NOTICE_MS
              value: {{ $noticeMs | quote }}
            # The next variables are for commands that are run with `kubectl exec`.
            - name: NARU_SERVER
              value: {{ $url }}
            - name: NARU_KEY_FILE
              value: /etc/naru/secrets/admin-key
            {{- if .Values.tls.secretName }}
            - name: NARU_CA
              value: /etc/naru/tls/ca.crt
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: api
              containerPort: {{ .Values.port }}
            {{- with include "naru.kafkaPort" . }}
            - name: kafka
              containerPort: {{ . }}
            {{- end }}
          # Recovery after a power loss can take minutes, so this probe allows half an hour.
          startupProbe:
            httpGet: { path: /healthz, port: api, scheme: {{ upper $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 900
          livenessProbe:
            httpGet: { path: /healthz, port: api, scheme: {{ upper $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A rollout stops the next pod only after this one has rejoined the in-sync replicas.
          readinessProbe:
            httpGet: { path: '/readyz?inSync=true', port: api, scheme: {{ upper $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/naru }
            - { name: tmp, mountPath: /tmp }
            - { name: secrets, mountPath: /etc/naru/secrets, readOnly: true }
            {{- if .Values.tls.secretName }}
            - { name: tls, mountPath: /etc/naru/tls, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        # Mode 288 is 0440. The broker rejects a key file that every user can read.
        - name: secrets
          secret:
            secretName: {{ .Values.secretName | quote }}
            defaultMode: 288
        {{- if .Values.tls.secretName }}
        - name: tls
          secret:
            secretName: {{ .Values.tls.secretName | quote }}
            defaultMode: 288
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
