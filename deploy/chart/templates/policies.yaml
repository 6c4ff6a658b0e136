# A broker is ready once its replicas have caught up. So after a restart, the next broker is not evicted too early.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "mq.name" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "mq.selector" . }}
{{- if .Values.networkPolicy }}
---
# Only brokers and pods with the label mq-client=true may connect. Give that label to Prometheus too.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "mq.name" . }}
spec:
  podSelector:
    matchLabels: {{ include "mq.selector" . }}
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ include "mq.selector" . }}
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {mq-client: "true"}
      ports: [{port: 9650}, {port: 9652}, {port: 9092}, {port: 5671}]
    {{- if .Values.externalKafka.domain }}
    - ports: [{port: 9094}]
    {{- end }}
{{- end }}
