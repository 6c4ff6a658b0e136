{{- $name := include "mq.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}-brokers
  replicas: {{ .Values.replicas }}
  ordinals: {start: 1} # a pod's index is its broker id, and ids begin at 1
  podManagementPolicy: Parallel # no broker is ready before all three have founded the cluster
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
