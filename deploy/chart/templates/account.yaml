{{- with .Values.serviceAccount }}
{{- if .create }}
# A cloud role is bound to this account. The cloud's webhook mounts a token of its own, so the brokers get none for the API server.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "mq.serviceAccount" $ | quote }}
  annotations: {{ toJson .annotations }}
automountServiceAccountToken: false
{{- else if .annotations }}
{{- fail "serviceAccount.annotations apply only to an account that the chart creates; set serviceAccount.create=true, or annotate the existing account" }}
{{- end }}
{{- end }}
