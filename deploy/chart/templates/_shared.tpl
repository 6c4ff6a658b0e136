{{/* The label of the brokers' pods. A StatefulSet's selector cannot change, so it must stay as in deploy/kubernetes.yaml. */}}
{{- define "mq.selector" -}}
{app.kubernetes.io/name: {{ .Release.Name }}}
{{- end }}

{{- define "mq.adminSecret" -}}
{{ .Values.adminSecret | default (printf "%s-admin" .Release.Name) }}
{{- end }}

{{/* The names by which clients reach any broker, separated by commas. */}}
{{- define "mq.hosts" -}}
{{- $name := .Release.Name }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $brokers := printf "*.%s-brokers.%s.svc" $name .Release.Namespace }}
{{- $domain := .Values.clusterDomain }}
{{- $hosts := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service $domain) $brokers (printf "%s.%s" $brokers $domain) }}
{{- with .Values.externalKafka.domain }}{{ $hosts = append $hosts (printf "*.%s" .) }}{{ end }}
{{- concat $hosts .Values.tls.extraHosts | join "," }}
{{- end }}

{{/* The secret whose key ca.crt clients must trust. */}}
{{- define "mq.caSecret" -}}
{{ .Release.Name }}-{{ eq .Values.tls.source "generated" | ternary "ca" "1" }}
{{- end }}

{{- define "mq.podSecurity" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "mq.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "mq.brokerId" -}}
- name: ID
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
{{- end }}
