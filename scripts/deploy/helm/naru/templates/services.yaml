apiVersion: v1
kind: Service
metadata:
  name: {{ include "naru.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "naru.labels" . | nindent 4 }}
  {{- with (.Values.service).annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with (.Values.service).type }}
  type: {{ . }}
  {{- end }}
  selector:
    {{- include "naru.selectorLabels" . | nindent 4 }}
  ports:
    - name: {{ include "naru.scheme" . }}
      port: {{ .Values.port }}
      targetPort: api
    {{- with include "naru.kafkaPort" . }}
    - name: kafka
      port: {{ . }}
      targetPort: kafka
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "naru.name" . }}-peers
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "naru.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  # Brokers must reach each other before any of them can become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "naru.selectorLabels" . | nindent 4 }}
  ports:
    - name: {{ include "naru.scheme" . }}
      port: {{ .Values.port }}
      targetPort: api
    {{- with include "naru.kafkaPort" . }}
    - name: kafka
      port: {{ . }}
      targetPort: kafka
    {{- end }}
