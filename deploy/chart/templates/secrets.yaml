{{- /*
Each secret is generated once, and then copied from the cluster, so an upgrade changes none. They outlive `helm uninstall`
like the volumes, whose data is of no use without the password.
*/}}
{{- if not .Values.adminSecret }}
{{- $name := include "mq.adminSecret" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  annotations: {helm.sh/resource-policy: keep}
data: {{ $data | default (dict "admin.password" (randAlphaNum 32 | b64enc)) | toJson }}
{{- end }}

{{- if eq .Values.tls.source "generated" }}
{{- $name := include "mq.caSecret" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
{{- $ca := genCAWithKey (printf "%s CA" (include "mq.name" .)) 3650 (genPrivateKey "ecdsa") }}
{{- /* Helm writes the key as SEC 1, and mqctl reads PKCS #8. For the curve P-256, that is the same after a fixed header. */}}
{{- $header := b64dec "MIGTAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBHk=" }}
{{- $body := regexReplaceAll "-----[^-]+-----|\\s" $ca.Key "" | b64dec }}
{{- $key := printf "-----BEGIN PRIVATE KEY-----\n%s\n-----END PRIVATE KEY-----\n" (print $header $body | b64enc | wrapWith 64 "\n") }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "ca.key" (b64enc $key) "cluster.name" (randAlphaNum 16 | lower | b64enc) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  annotations: {helm.sh/resource-policy: keep}
data: {{ toJson $data }}
{{- end }}
