{{- if eq .Values.tls.source "cert-manager" }}
{{- $_ := required "tls.source is cert-manager, so set tls.issuerRef.name" .Values.tls.issuerRef.name }}
{{- $names := list }}
{{- $addresses := list }}
{{- range include "mq.hosts" . | splitList "," }}
{{- if regexMatch "^[0-9]+(\\.[0-9]+){3}$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
{{- end }}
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
  dnsNames: {{ toJson $names }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  uris: ["urn:mq:{{ $.Release.Namespace }}.{{ include "mq.name" $ }}:broker:{{ $id }}"]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA}
{{- end }}
{{- end }}
