{{- with $backups := .Values.backups }}
{{- if and $backups.url $backups.every }}
{{- $pod := include "mq.backupPod" $ }}
# The schedule is part of the cluster's metadata, so a job sets it. A job cannot be changed, so its name follows its contents.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "mq.name" $ }}-backups-{{ sha256sum $pod | trunc 8 }}
spec:
  backoffLimit: 100 # it fails until the brokers are ready and have the store
  template:
    {{- $pod | nindent 4 }}
{{- end }}
{{- end }}

{{- define "mq.backupPod" -}}
metadata:
  labels: {mq-client: "true"}
spec:
  restartPolicy: OnFailure
  {{- include "mq.podSecurity" . | nindent 2 }}
  containers:
    - name: mqctl
      image: {{ .Values.image }}
      command: [mqctl]
      args:
        - --brokers={{ include "mq.name" . }}:9650
        - --ca=/secrets/ca.crt
        - --user=admin
        - --password-file=/secrets/admin.password
        - backup
        - enable
        - --every={{ .Values.backups.every }}
        - --keep={{ .Values.backups.keep }}
      resources:
        requests: {cpu: 10m, memory: 64Mi}
        limits: {memory: 64Mi}
      {{- include "mq.containerSecurity" . | nindent 6 }}
      volumeMounts:
        - {name: secrets, mountPath: /secrets, readOnly: true}
  volumes:
    - name: secrets
      projected:
        defaultMode: 0440
        sources:
          - secret: {name: {{ include "mq.adminSecret" . }}}
          - secret: {name: {{ include "mq.caSecret" . }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
