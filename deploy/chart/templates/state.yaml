{{- with .Values.state.file }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "mq.name" $ }}-state
binaryData:
  file: {{ b64enc . }}
{{- end }}
