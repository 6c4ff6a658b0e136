{{- if eq .Values.tls.source "cert-manager" }}
{{- $_ := required "tls.source is cert-manager, so set tls.issuerRef.name" .Values.tls.issuerRef.name }}
{{- range $id := untilStep 1 (add1 .Values.replicas | int) 1 }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "mq.name" $ }}-{{ $id }}
spec:
  secretName: {{ include "mq.name" $ }}-{{ $id }}
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  commonName: {{ include "mq.name" $ }}-{{ $id }}
  dnsNames: {{ include "mq.hosts" $ | splitList "," | toJson }}
  uris: ["urn:mq:{{ $.Release.Namespace }}.{{ include "mq.name" $ }}:broker:{{ $id }}"]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA}
{{- end }}
{{- end }}
