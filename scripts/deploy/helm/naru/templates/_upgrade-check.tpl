{{/*
Fails an upgrade that would stop a ready pod while another pod is not ready. With the pod management policy `Parallel`,
Kubernetes replaces pods from the highest ordinal down, and ignores the pods that it has not reached yet. An upgrade is
therefore safe if the pods that are not ready have the highest ordinals, as they do after a failed rollout.
*/}}
{{- define "naru.checkUpgrade" -}}
{{- $name := include "naru.name" . -}}
{{- if and .Release.IsUpgrade (gt (int .Values.replicas) 0) (not .Values.allowUnreadyUpgrade) -}}
  {{- $unready := list -}}
  {{- range $ordinal := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int | until -}}
    {{- $podName := printf "%s-%d" $name $ordinal -}}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace $podName -}}
    {{- $isReady := false -}}
    {{- range dig "status" "conditions" list $pod -}}
      {{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end -}}
    {{- end -}}
    {{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) -}}
      {{- $unready = append $unready $podName -}}
    {{- else if $unready -}}
      {{- fail (printf "the upgrade could stop %s while these pods are not ready: %s. Wait until they are ready, or set allowUnreadyUpgrade=true" $podName (join ", " $unready)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
