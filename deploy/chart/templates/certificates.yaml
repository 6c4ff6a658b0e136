{{- if eq .Values.tls.source "cert-manager" }}
{{- $_ := required "tls.source is cert-manager, so set tls.issuerRef.name" .Values.tls.issuerRef.name }}
{{- range $id := untilStep 1 (add1 .Values.replicas | int) 1 }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $.Release.Name }}-{{ $id }}
spec:
  secretName: {{ $.Release.Name }}-{{ $id }}
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  commonName: {{ $.Release.Name }}-{{ $id }}
  dnsNames: {{ include "mq.hosts" $ | splitList "," | toJson }}
  uris: ["urn:mq:{{ $.Release.Namespace }}.{{ $.Release.Name }}:broker:{{ $id }}"]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA}
{{- end }}
{{- end }}
