{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "naru.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "naru.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The alert rules and dashboards expect the job name `naru`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "naru.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: {{ include "naru.scheme" . }}
      scheme: {{ include "naru.scheme" . }}
      interval: {{ .Values.serviceMonitor.interval }}
      authorization:
        credentials:
          name: {{ .Values.secretName | quote }}
          key: monitor-key
      {{- if .Values.tls.secretName }}
      tlsConfig:
        serverName: {{ include "naru.name" . }}.{{ .Release.Namespace }}.svc
        ca:
          secret:
            name: {{ .Values.tls.secretName | quote }}
            key: ca.crt
      {{- end }}
{{- end }}
