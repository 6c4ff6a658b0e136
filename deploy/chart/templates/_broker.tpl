{{/* The template of the brokers' pods. */}}
{{- define "mq.brokerPod" -}}
{{- $name := include "mq.name" . }}
{{- $isGenerated := eq .Values.tls.source "generated" }}
{{- $external := .Values.externalKafka.domain -}}
metadata:
  {{- with .Values.podLabels }}
  labels: {{ merge (include "mq.selector" $ | fromYaml) . | toJson }}
  {{- else }}
  labels: {{ include "mq.selector" . }}
  {{- end }}
  {{- $annotations := deepCopy .Values.podAnnotations }}
  {{- with .Values.state.file }}{{ $_ := set $annotations "checksum/state-file" (sha256sum .) }}{{ end }}
  {{- with $annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  terminationGracePeriodSeconds: 31536000 # a year, so that preStop alone decides when the broker stops
  {{- include "mq.podSecurity" . | nindent 2 }}
  {{- with include "mq.serviceAccount" . }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  {{- with .Values.placement.nodeSelector }}
  nodeSelector: {{ toJson . }}
  {{- end }}
  {{- with .Values.placement.tolerations }}
  tolerations: {{ toJson . }}
  {{- end }}
  {{- with .Values.placement.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  affinity:
    podAntiAffinity:
      {{- if eq .Values.placement.separateNodes "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{ include "mq.selector" . }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{ include "mq.selector" . }}
      {{- end }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      {{- if .Values.placement.zonesAsRacks }}
      whenUnsatisfiable: DoNotSchedule
      {{- else }}
      whenUnsatisfiable: ScheduleAnyway # DoNotSchedule would start no pod on nodes without this label
      {{- end }}
      labelSelector:
        matchLabels: {{ include "mq.selector" . }}
  {{- if $isGenerated }}
  initContainers:
    # Helm cannot write the broker's id into a certificate. Only this container sees the CA's key.
    - name: certificate
      image: {{ .Values.image }}
      command: [mqctl]
      args:
        - generate
        - certs
        - /certs
        - --brokers=$(ID)={{ $name }}-$(ID)
        - --hosts={{ include "mq.hosts" . }}
        - --days=3650 # as long as the CA, since only a new pod renews it
      env:
        {{- include "mq.brokerId" . | nindent 8 }}
      resources: {{ toJson .Values.resources }}
      {{- include "mq.containerSecurity" . | nindent 6 }}
      volumeMounts:
        - {name: certs, mountPath: /certs}
        - {name: secrets, mountPath: /certs/admin.password, subPath: admin.password, readOnly: true}
        {{- range list "ca.crt" "ca.key" "cluster.name" }}
        - {name: ca, mountPath: /certs/{{ . }}, subPath: {{ . }}, readOnly: true}
        {{- end }}
  {{- end }}
  containers:
    - name: mqd
      image: {{ .Values.image }}
      env:
        {{- include "mq.brokerId" . | nindent 8 }}
        - name: NAMESPACE
          valueFrom:
            fieldRef: {fieldPath: metadata.namespace}
        - {name: MQ__SECURITY__ALLOW_INSECURE_LISTENERS, value: "false"}
        - {name: MQ__SECURITY__INITIAL_PASSWORD_FILE, value: /secrets/admin.password}
        - {name: MQ__SECURITY__PUBLIC_HEALTH_CHECKS, value: "true"} # the kubelet has no login
        {{- if .Values.placement.zonesAsRacks }}
        - name: MQ__BROKER__RACK
          valueFrom:
            fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
        {{- end }}
        {{- if .Values.state.file }}
        - {name: MQ__CLUSTER__STATE_FILE, value: /state/file}
        {{- end }}
        {{- with .Values.backups.url }}
        - {name: MQ__STORE__URL, value: {{ quote . }}}
        {{- end }}
        {{- if .Values.backups.caConfigMap }}
        - {name: MQ__STORE__CA_FILE, value: /secrets/store.crt}
        {{- end }}
        {{- range $key, $value := .Values.config }}
        {{- /* Helm reads every number as a float, and would print a large one with an exponent. */}}
        - {name: MQ__{{ replace "." "__" $key | upper }}, value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}}
        {{- end }}
      {{- with .Values.backups.credentialsSecret }}
      envFrom:
        - secretRef: {name: {{ . }}}
      {{- end }}
      args:
        - --broker-id=$(ID)
        - --tls-dir={{ $isGenerated | ternary (printf "/certs/%s-$(ID)" $name) "/secrets/$(ID)" }}
        - --grpc-advertise={{ $name }}-$(ID).{{ $name }}-brokers.$(NAMESPACE).svc:9650
        - --kafka-listen=0.0.0.0:9092{{ if $external }},0.0.0.0:9094{{ end }}
        - --kafka-advertise={{ $name }}-$(ID).{{ $name }}-brokers.$(NAMESPACE).svc:9092{{ with $external }},{{ $name }}-$(ID).{{ . }}:9094{{ end }}
        - --amqp-listen=0.0.0.0:5671
        - --peer-listen=0.0.0.0:9651
        - --peer-advertise={{ $name }}-$(ID).{{ $name }}-brokers:9651
        - --seeds={{ range $id := list 1 2 3 }}{{ if gt $id 1 }},{{ end }}{{ $name }}-{{ $id }}.{{ $name }}-brokers:9651{{ end }}
      ports:
        - {name: grpc, containerPort: 9650}
        - {name: peer, containerPort: 9651}
        - {name: admin, containerPort: 9652}
        - {name: kafka, containerPort: 9092}
        - {name: amqp, containerPort: 5671}
        {{- if $external }}
        - {name: kafka-external, containerPort: 9094}
        {{- end }}
      lifecycle:
        # A rolling update deletes a pod although another broker is down, so this hook keeps the broker serving while a working
        # quorum needs it. It gives up after --wait if there is no such quorum, or if all ready brokers are being deleted.
        # During the delay, the nodes take the pod out of the clients' service. On SIGTERM, mqd hands over its leadership.
        preStop:
          exec:
            command: [mqctl, --local=/data, cluster, can-stop, --self, --delay=5s, --wait=30s, --hold-while-resolves={{ $name }}-ready]
      # Ends a drain of leadership from before the stop. A probe is repeated until it succeeds. A postStart hook would
      # run once, before the broker answers, and its failure would kill the container.
      startupProbe:
        exec:
          command: [mqctl, --local=/data, cluster, undrain, --self, --leaders-only]
        periodSeconds: 5
        timeoutSeconds: 15
        failureThreshold: 17280 # a day: a restart does not help a broker that recovers or waits for the others
        terminationGracePeriodSeconds: 60
      readinessProbe:
        httpGet: {path: /readyz, port: admin, scheme: HTTPS}
        periodSeconds: 2
      livenessProbe:
        httpGet: {path: /livez, port: admin, scheme: HTTPS}
        timeoutSeconds: 10
        terminationGracePeriodSeconds: 60 # a hung broker ignores SIGTERM, and would otherwise get the pod's grace period
      # The broker sizes itself for the memory limit; see docs/operate/sizing.md.
      resources: {{ toJson .Values.resources }}
      {{- include "mq.containerSecurity" . | nindent 6 }}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: secrets, mountPath: /secrets, readOnly: true}
        {{- if $isGenerated }}
        - {name: certs, mountPath: /certs, readOnly: true}
        {{- end }}
        {{- if .Values.state.file }}
        - {name: state, mountPath: /state, readOnly: true}
        {{- end }}
        {{- if and .Values.state.file .Values.state.passwordSecret }}
        - {name: passwords, mountPath: /passwords, readOnly: true}
        {{- end }}
        {{- range .Values.extraVolumeMounts }}
        - {{ toJson . }}
        {{- end }}
  volumes:
    - name: secrets
      projected:
        defaultMode: 0440
        sources:
          - secret: {name: {{ include "mq.adminSecret" . }}}
          {{- with .Values.backups.caConfigMap }}
          - configMap: {name: {{ . }}, items: [{key: ca.crt, path: store.crt}]}
          {{- end }}
          {{- if not $isGenerated }}
          # All pods of a set mount the same secrets. With a subPath for each, renewed certificates would not arrive.
          {{- range $id := untilStep 1 (add1 .Values.replicas | int) 1 }}
          - secret:
              name: {{ $name }}-{{ $id }}
              items: [{key: ca.crt, path: {{ $id }}/ca.crt}, {key: tls.crt, path: {{ $id }}/tls.crt}, {key: tls.key, path: {{ $id }}/tls.key}]
          {{- end }}
          {{- end }}
    {{- if $isGenerated }}
    - {name: ca, secret: {secretName: {{ include "mq.caSecret" . }}, defaultMode: 0440}}
    - {name: certs, emptyDir: {medium: Memory}}
    {{- end }}
    {{- if .Values.state.file }}
    - {name: state, configMap: {name: {{ $name }}-state}}
    {{- with .Values.state.passwordSecret }}
    - {name: passwords, secret: {secretName: {{ . }}, defaultMode: 0440}}
    {{- end }}
    {{- end }}
    {{- range .Values.extraVolumes }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
