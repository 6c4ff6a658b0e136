{{- with .Values.state.file }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-state
binaryData:
  file: {{ b64enc . }}
{{- end }}
