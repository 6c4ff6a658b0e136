# Three brokers on three nodes, for Kubernetes 1.28 or newer. Set the image and the size of the volumes first, and
# create the secrets as docs/operate/kubernetes.md says. All ports have TLS, and rules are enforced from the first moment.
#
# `cargo xtask chart` renders this file from the Helm chart, which needs no secrets to be made by hand.
---
# Only brokers and pods with the label mq-client=true may connect. Give that label to Prometheus too.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: mq
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: mq}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: mq}
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {mq-client: "true"}
      ports: [{port: 9650}, {port: 9652}, {port: 9092}, {port: 5671}]
---
# A broker is ready once its replicas have caught up. So after a restart, the next broker is not evicted too early.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: mq
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: mq}
---
# The address for clients: any broker that is ready.
apiVersion: v1
kind: Service
metadata:
  name: mq
spec:
  selector: {app.kubernetes.io/name: mq}
  ports:
    - {name: grpc, port: 9650}
    - {name: kafka, port: 9092}
    - {name: amqp, port: 5671}
---
# A name for each broker.
apiVersion: v1
kind: Service
metadata:
  name: mq-brokers
  labels: {app.kubernetes.io/name: mq}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # brokers must find each other to become ready
  selector: {app.kubernetes.io/name: mq}
  ports:
    - {name: grpc, port: 9650}
    - {name: peer, port: 9651}
    - {name: admin, port: 9652}
    - {name: kafka, port: 9092}
    - {name: amqp, port: 5671}
---
# This name resolves while any broker is ready and not being deleted. It tells a broker's preStop hook whether to keep waiting.
apiVersion: v1
kind: Service
metadata:
  name: mq-ready
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: mq}
  ports:
    - {name: grpc, port: 9650}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mq
spec:
  serviceName: mq-brokers
  replicas: 3
  ordinals: {start: 1} # a pod's index is its broker id, and ids begin at 1
  podManagementPolicy: Parallel # no broker is ready before all three have founded the cluster
  selector:
    matchLabels: {app.kubernetes.io/name: mq}
  template:
    metadata:
      labels: {app.kubernetes.io/name: mq}
    spec:
      terminationGracePeriodSeconds: 31536000 # a year, so that preStop alone decides when the broker stops
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: mq}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway # DoNotSchedule would start no pod on nodes without this label
          labelSelector:
            matchLabels: {app.kubernetes.io/name: mq}
      containers:
        - name: mqd
          image: registry.example.com/mq:0.16.0
          env:
            - name: ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: MQ__SECURITY__ALLOW_INSECURE_LISTENERS, value: "false"}
            - {name: MQ__SECURITY__INITIAL_PASSWORD_FILE, value: /secrets/admin.password}
            - {name: MQ__SECURITY__PUBLIC_HEALTH_CHECKS, value: "true"} # the kubelet has no login
          args:
            - --broker-id=$(ID)
            - --tls-dir=/secrets/$(ID)
            - --grpc-advertise=mq-$(ID).mq-brokers.$(NAMESPACE).svc:9650
            - --kafka-listen=0.0.0.0:9092
            - --kafka-advertise=mq-$(ID).mq-brokers.$(NAMESPACE).svc:9092
            - --amqp-listen=0.0.0.0:5671
            - --peer-listen=0.0.0.0:9651
            - --peer-advertise=mq-$(ID).mq-brokers:9651
            - --seeds=mq-1.mq-brokers:9651,mq-2.mq-brokers:9651,mq-3.mq-brokers:9651
          ports:
            - {name: grpc, containerPort: 9650}
            - {name: peer, containerPort: 9651}
            - {name: admin, containerPort: 9652}
            - {name: kafka, containerPort: 9092}
            - {name: amqp, containerPort: 5671}
          lifecycle:
            # A rolling update deletes a pod although another broker is down, so this hook keeps the broker serving while a working
            # quorum needs it. It gives up after --wait if there is no such quorum, or if all ready brokers are being deleted.
            # During the delay, the nodes take the pod out of the clients' service. On SIGTERM, mqd hands over its leadership.
            preStop:
              exec:
                command: [mqctl, --local=/data, cluster, can-stop, --self, --delay=5s, --wait=30s, --hold-while-resolves=mq-ready]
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
          resources: {"limits":{"memory":"4Gi"},"requests":{"cpu":"1","memory":"4Gi"}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: mq-admin}
              # All pods of a set mount the same secrets. With a subPath for each, renewed certificates would not arrive.
              - secret:
                  name: mq-1
                  items: [{key: ca.crt, path: 1/ca.crt}, {key: tls.crt, path: 1/tls.crt}, {key: tls.key, path: 1/tls.key}]
              - secret:
                  name: mq-2
                  items: [{key: ca.crt, path: 2/ca.crt}, {key: tls.crt, path: 2/tls.crt}, {key: tls.key, path: 2/tls.key}]
              - secret:
                  name: mq-3
                  items: [{key: ca.crt, path: 3/ca.crt}, {key: tls.crt, path: 3/tls.crt}, {key: tls.key, path: 3/tls.key}]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
