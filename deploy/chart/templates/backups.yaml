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
{{- if eq (include "mq.backupLogin" $) "cert-manager" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "mq.name" $ }}-backups
spec:
  secretName: {{ include "mq.name" $ }}-backups
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  commonName: admin
  usages: [digital signature, client auth]
  privateKey: {algorithm: ECDSA}
{{- end }}
{{- end }}
{{- end }}

{{/*
Where the job's client certificate comes from. A password is no alternative, because the initial one is useless once it has been
changed. With tls.user_rules, the chart cannot tell which subject maps to an administrator.
*/}}
{{- define "mq.backupLogin" -}}
{{- if .Values.backups.certificateSecret -}}
provided
{{- else if or (eq .Values.tls.source "secrets") (get .Values.config "tls.user_rules") -}}
{{- fail (list
  "with tls.source=secrets or tls.user_rules, the chart cannot issue a certificate for the job that schedules backups."
  "Set backups.certificateSecret to a secret with an administrator's client certificate."
  "Alternatively, set backups.every to \"\", and run `mqctl backup enable` yourself."
  | join "\n") }}
{{- else -}}
{{ .Values.tls.source }}
{{- end }}
{{- end }}

{{- define "mq.backupPod" -}}
{{- $login := include "mq.backupLogin" . -}}
metadata:
  labels: {mq-client: "true"}
spec:
  restartPolicy: OnFailure
  {{- include "mq.podSecurity" . | nindent 2 }}
  {{- if eq $login "generated" }}
  initContainers:
    - name: certificate
      image: {{ .Values.image }}
      command: [mqctl]
      args: [generate, certs, /certs, --clients=admin, --days=7] # longer than the job's retries
      resources:
        requests: {cpu: 10m, memory: 64Mi}
        limits: {memory: 64Mi}
      {{- include "mq.containerSecurity" . | nindent 6 }}
      volumeMounts:
        - {name: certs, mountPath: /certs}
        {{- range list "ca.crt" "ca.key" }}
        - {name: ca, mountPath: /certs/{{ . }}, subPath: {{ . }}, readOnly: true}
        {{- end }}
  {{- end }}
  containers:
    - name: mqctl
      image: {{ .Values.image }}
      command: [mqctl]
      args:
        - --brokers={{ include "mq.name" . }}:9650
        - --ca=/secrets/ca.crt
        - --cert-dir={{ eq $login "generated" | ternary "/certs/admin" "/secrets" }}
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
        {{- if eq $login "generated" }}
        - {name: certs, mountPath: /certs, readOnly: true}
        {{- end }}
  volumes:
    - name: secrets
      projected:
        defaultMode: 0440
        sources:
          - secret: {name: {{ include "mq.caSecret" . }}, items: [{key: ca.crt, path: ca.crt}]}
          {{- if ne $login "generated" }}
          - secret:
              name: {{ .Values.backups.certificateSecret | default (printf "%s-backups" (include "mq.name" .)) }}
              items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
          {{- end }}
    {{- if eq $login "generated" }}
    - {name: ca, secret: {secretName: {{ include "mq.caSecret" . }}, defaultMode: 0440}}
    - {name: certs, emptyDir: {medium: Memory}}
    {{- end }}
{{- end }}
