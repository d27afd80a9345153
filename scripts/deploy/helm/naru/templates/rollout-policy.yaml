{{- if .Values.rolloutPolicy }}
{{- $name := printf "%s.%s.rollout" (include "naru.name" .) .Release.Namespace }}
# Makes a rollout wait while any pod is not ready. The StatefulSet controller retries the rejected deletion.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "naru.labels" . | nindent 4 }}
spec:
  paramKind: { apiVersion: apps/v1, kind: StatefulSet }
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    objectSelector:
      matchLabels:
        {{- include "naru.selectorLabels" . | nindent 8 }}
    resourceRules:
      - { apiGroups: [''], apiVersions: [v1], operations: [DELETE], resources: [pods] }
  matchConditions:
    - name: by-the-controller
      expression: >-
        request.userInfo.username in
        ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
  validations:
    - expression: >-
        !oldObject.?status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True') ||
        params.status.?readyReplicas.orValue(0) >= params.spec.replicas
      message: the rollout waits until all pods are ready
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "naru.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  paramRef:
    name: {{ include "naru.name" . }}
    namespace: {{ .Release.Namespace | quote }}
    parameterNotFoundAction: Allow
{{- end }}
