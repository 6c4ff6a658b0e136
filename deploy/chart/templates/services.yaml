{{- $name := include "mq.name" . -}}
# The address for clients: any broker that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  selector: {{ include "mq.selector" . }}
  ports:
    - {name: grpc, port: 9650}
    - {name: kafka, port: 9092}
    - {name: amqp, port: 5671}
---
# A name for each broker.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-brokers
  labels: {{ include "mq.selector" . }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # brokers must find each other to become ready
  selector: {{ include "mq.selector" . }}
  ports:
    - {name: grpc, port: 9650}
    - {name: peer, port: 9651}
    - {name: admin, port: 9652}
    - {name: kafka, port: 9092}
    - {name: amqp, port: 5671}
---
# This name resolves while any broker is ready and not being deleted. It tells a broker's preStop hook whether to keep waiting.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-ready
spec:
  clusterIP: None
  selector: {{ include "mq.selector" . }}
  ports:
    - {name: grpc, port: 9650}
{{- with $external := .Values.externalKafka }}
{{- range $id := untilStep 1 (add1 $.Values.replicas | int) 1 }}
{{- if $external.domain }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-external
  {{- $host := dict "external-dns.alpha.kubernetes.io/hostname" (printf "%s-%d.%s" $name $id $external.domain) }}
  annotations: {{ merge $host $external.annotations | toJson }}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local # keeps the clients' addresses, which ACLs and the limits on failed logins use
  publishNotReadyAddresses: true # a terminating broker leads its partitions for as long as its stop is held
  loadBalancerSourceRanges: {{ toJson $external.sourceRanges }}
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}}
  ports:
    - {name: kafka-external, port: 9094}
{{- end }}
{{- end }}
{{- end }}
