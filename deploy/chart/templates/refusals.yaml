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

{{- /*
With podManagementPolicy Parallel, Kubernetes replaces the pods from the highest id down, and waits only for those that it has
replaced. So a rolling restart stops a ready broker although one with a lower id is down. If no ready broker has a higher id,
the restart is safe, and may be the repair of a failed upgrade.
*/}}
{{- $checksum := dig "annotations" "checksum/pod-template" "" $present.metadata }}
{{- $isChanged := ne $checksum (include "mq.brokerPodChecksum" $) }}
{{- $isResumed := eq $present.spec.updateStrategy.type "OnDelete" }}
{{- if and (eq (include "mq.updateStrategy" $) "RollingUpdate") (or $isChanged $isResumed) }}
{{- $down := "" }}
{{- range $id := untilStep 1 (min $.Values.replicas $present.spec.replicas | add1 | int) 1 }}
{{- $podName := printf "%s-%d" $name $id }}
{{- $pod := lookup "v1" "Pod" $namespace $podName }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = not $pod.metadata.deletionTimestamp }}{{ end }}
{{- end }}
{{- if not $isReady }}
{{- $down = $podName }}
{{- else if $down }}
{{- /* Unless this chart has set rollingUpdate, Helm cannot remove it, as OnDelete requires. */}}
{{- $patch := printf `kubectl -n %s patch statefulset %s -p '{"spec":{"updateStrategy":{"rollingUpdate":null}}}'` $namespace $name }}
{{- fail (list
  (printf "%s is not ready, and this upgrade would also stop %s. Upgrade again when all brokers are ready." $down $podName)
  (printf "If %s needs the new values to recover, replace only that pod first:" $down)
  (empty $checksum | ternary (printf "  %s" $patch) "")
  "  helm upgrade ... --set updateStrategy=OnDelete"
  (printf "  kubectl -n %s delete pod %s" $namespace $down)
  "When it is ready, upgrade with --set updateStrategy=RollingUpdate to restart the others."
  | compact | join "\n") }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
