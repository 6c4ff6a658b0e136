{{- $name := include "mq.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  annotations: {checksum/pod-template: "{{ include "mq.brokerPodChecksum" . }}"} # tells Helm whether an upgrade restarts the brokers
spec:
  serviceName: {{ $name }}-brokers
  replicas: {{ .Values.replicas }}
  ordinals: {start: 1} # a pod's index is its broker id, and ids begin at 1
  podManagementPolicy: Parallel # no broker is ready before all three have founded the cluster
  {{- if eq (include "mq.updateStrategy" .) "OnDelete" }}
  updateStrategy: {type: OnDelete}
  {{- else }}
  {{- /* Helm can remove only a field that it has set, and Kubernetes refuses OnDelete beside its default for rollingUpdate. */}}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  {{- end }}
  selector:
    matchLabels: {{ include "mq.selector" . }}
  template:
    {{- include "mq.brokerPod" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
