apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "naru.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "naru.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "naru.selectorLabels" . | nindent 6 }}
