{{/* The name of the StatefulSet and the client service. Kubernetes appends 11 characters to it in a pod label. */}}
{{- define "naru.name" -}}
{{- contains "naru" .Release.Name | ternary .Release.Name (printf "%s-naru" .Release.Name) | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* The DNS domain of the pods, which the headless service provides. */}}
{{- define "naru.peerDomain" -}}
{{ include "naru.name" . }}-peers.{{ .Release.Namespace }}.svc
{{- end -}}

{{- define "naru.scheme" -}}
{{ empty .Values.tls.secretName | ternary "http" "https" }}
{{- end -}}

{{/* The first three brokers. Further brokers join through them, so adding one does not restart the others. */}}
{{- define "naru.seeds" -}}
{{- range $ordinal := until (min 3 .Values.replicas | int) -}}
{{ if $ordinal }},{{ end }}{{ include "naru.name" $ }}-{{ $ordinal }}.{{ include "naru.peerDomain" $ }}:{{ $.Values.port }}
{{- end -}}
{{- end -}}

{{- define "naru.selectorLabels" -}}
app.kubernetes.io/name: naru
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "naru.labels" -}}
{{ include "naru.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* Empty if the listener is off. After `helm upgrade --reuse-values` from an older chart, `kafka` has no defaults. */}}
{{- define "naru.kafkaPort" -}}
{{- if (.Values.kafka).enabled }}{{ .Values.kafka.port | default 9092 }}{{ end }}
{{- end }}
