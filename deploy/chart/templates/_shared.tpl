{{/*
The beginning of all object names. A parent chart's own objects usually have the name of the release. Services need a DNS
label, and the longest suffix must fit into 63 characters; Kubernetes would refuse only some of the objects otherwise.
*/}}
{{- define "mq.name" -}}
{{- $default := ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) .Chart.IsRoot }}
{{- $name := .Values.fullnameOverride | default $default }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,44}[a-z0-9])?$" $name) }}
{{- fail (printf "%q cannot begin the names of services; set fullnameOverride to at most 46 lowercase letters, digits and hyphens, beginning with a letter" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{/* The label of the brokers' pods. A StatefulSet's selector cannot change, so it must stay as in deploy/kubernetes.yaml. */}}
{{- define "mq.selector" -}}
{app.kubernetes.io/name: {{ include "mq.name" . }}}
{{- end }}

{{- define "mq.adminSecret" -}}
{{ .Values.adminSecret | default (printf "%s-admin" (include "mq.name" .)) }}
{{- end }}

{{/* The names by which clients reach any broker, separated by commas. */}}
{{- define "mq.hosts" -}}
{{- $name := include "mq.name" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $brokers := printf "*.%s-brokers.%s.svc" $name .Release.Namespace }}
{{- $domain := .Values.clusterDomain }}
{{- $hosts := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service $domain) $brokers (printf "%s.%s" $brokers $domain) }}
{{- with .Values.externalKafka.domain }}{{ $hosts = append $hosts (printf "*.%s" .) }}{{ end }}
{{- concat $hosts .Values.tls.extraHosts | join "," }}
{{- end }}

{{/* The secret whose key ca.crt clients must trust. */}}
{{- define "mq.caSecret" -}}
{{ include "mq.name" . }}-{{ eq .Values.tls.source "generated" | ternary "ca" "1" }}
{{- end }}

{{/* The brokers' service account. Empty: the namespace's default. */}}
{{- define "mq.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ .name | default (empty .create | ternary "" (include "mq.name" $)) }}{{ end }}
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
