image: mq
imagePullSecrets: [{name: registry}]
replicas: 4
storage: {size: 1Ti, className: fast}
placement:
  separateNodes: preferred
  zonesAsRacks: true
  nodeSelector: {disk: ssd}
  tolerations: [{key: mq, operator: Exists}]
  priorityClassName: system-cluster-critical
tls: {source: cert-manager, issuerRef: {name: mq-ca, kind: Issuer}, extraHosts: [mq.example, 192.0.2.7, "2001:db8::7"]}
externalKafka: {domain: kafka.example, annotations: {purpose: test}, sourceRanges: [192.0.2.0/24]}
state: {file: "[[topics]]\nname = 'orders'\n", passwordSecret: passwords}
backups: {url: "s3://bucket/mq?region=eu-west-1", credentialsSecret: s3, caConfigMap: public-cas}
serviceAccount: {create: true, annotations: {eks.amazonaws.com/role-arn: role}}
extraVolumes: [{name: audit, emptyDir: {}}]
extraVolumeMounts: [{name: audit, mountPath: /audit}]
prometheus: {serviceMonitor: true, loginSecret: prometheus, rules: true, labels: {release: prometheus}}
config: {limits.request_bytes_max: 33554432, kafka.auto_create_topics: false, retention.trash_grace: 3days}
podAnnotations: {purpose: test}
podLabels: {team: platform}
