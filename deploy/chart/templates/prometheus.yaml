{{- with $prometheus := .Values.prometheus }}
{{- if $prometheus.serviceMonitor }}
{{- $login := required "prometheus.serviceMonitor needs prometheus.loginSecret" $prometheus.loginSecret }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "mq.name" $ }}
  labels: {{ toJson $prometheus.labels }}
spec:
  selector:
    matchLabels: {{ include "mq.selector" $ }}
  endpoints:
    - port: admin
      scheme: https
      tlsConfig:
        serverName: {{ include "mq.name" $ }}
        ca:
          secret: {name: {{ include "mq.caSecret" $ }}, key: ca.crt}
      basicAuth:
        username: {name: {{ $login }}, key: username}
        password: {name: {{ $login }}, key: password}
      # The rules expect the job "mq", and an instance that stays the same when a pod gets a new address.
      relabelings:
        - {action: replace, targetLabel: job, replacement: mq}
        - {action: replace, targetLabel: instance, sourceLabels: [namespace, pod], separator: /}
{{- end }}
{{- if $prometheus.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "mq.name" $ }}
  labels: {{ toJson $prometheus.labels }}
spec:
  {{- $.Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
{{- end }}
