{{- /* Refuses the upgrades that would take data away from the cluster, cut its brokers off or stop a second one. It renders no object. */}}
{{- $name := include "mq.name" . }}
{{- $namespace := .Release.Namespace }}
{{- with $present := lookup "apps/v1" "StatefulSet" $namespace $name }}

{{- range $id := untilStep (add1 $.Values.replicas | int) (add1 $present.spec.replicas | int) 1 }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-%d" $name $id) }}
{{- if and $claim (not $claim.metadata.deletionTimestamp) }}
{{- $mqctl := printf "kubectl -n %s exec %s-1 -- mqctl --local /data" $namespace $name }}
{{- fail (list
  (printf "broker %d still has its data. Move the data to the other brokers, release its volume, and then upgrade again:" $id)
  (printf "%s cluster drain %d" $mqctl $id)
  (printf "%s cluster remove %d --yes" $mqctl $id)
  (printf "kubectl -n %s delete pvc %s --wait=false" $namespace $claim.metadata.name)
  | join "\n  ") }}
{{- end }}
{{- end }}

{{- $wasGenerated := hasKey $present.spec.template.spec "initContainers" }}
{{- if and (eq $.Values.tls.source "generated") (not $wasGenerated) }}
{{- fail "the running brokers would not trust a generated CA; set tls.source to secrets or cert-manager, whichever they use" }}
{{- end }}

{{- /* A pod stops by the hook with which it was created. Without the service RELEASE-ready, no hook holds the stop. */}}
{{- $readyCount := dig "status" "readyReplicas" 0 $present | int }}
{{- $isDegraded := and (gt $readyCount 0) (lt $readyCount (int $present.spec.replicas)) }}
{{- if and $isDegraded (not (lookup "v1" "Service" $namespace (printf "%s-ready" $name))) }}
{{- fail "a broker is not ready, and the pods of the installed version would stop regardless; repair it with that version, and upgrade again" }}
{{- end }}
{{- end }}
