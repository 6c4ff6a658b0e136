//! The verdict on each of Kafka's broker configs, and on each variable of its images, that is not translated.

use crate::config::drop_in::rules::{Rule, Verdict};
use crate::config::drop_in::translation::Need;

/// The first rule that names a property applies.
pub(super) const RULES: &[Rule] = &[
    // Other programs in the container, their connections, and Confluent's additions for operators.
    Rule {
        names: "zookeeper.* zk.* jmx.* jolokia.* prometheus.* confluent.balancer.* confluent.cluster.link.*
                confluent.command.topic.* confluent.consumer.lag.* confluent.license* confluent.metrics.*
                confluent.monitoring.* confluent.reporters.* confluent.schema.registry.* confluent.support.*
                confluent.telemetry.* confluent.*.replication.factor confluent.*.replicas confluent.*.min.isr",
        verdict: Verdict::Harmless,
    },
    Rule {
        names: "*ssl.client.auth tls.client.auth",
        verdict: Verdict::Refused {
            unless: &["none", "requested"],
            why: "admits every client with a certificate and no other, but mq admits certificates of its users, and also \
                  passwords; set MQ__TLS__DIR and MQ__SECURITY__INITIAL_PASSWORD, create a user for each certificate, \
                  and remove it",
        },
    },
    Rule {
        names: "delete.topic.enable",
        verdict: Verdict::Refused {
            unless: &["true"],
            why: "forbids deleting topics, which mq does with ACLs; deny that operation to the users, and remove it",
        },
    },
    Rule {
        names: "log.cleaner.enable",
        verdict: Verdict::Refused {
            unless: &["true"],
            why: "turns compaction off, but mq compacts each topic whose cleanup.policy says so; remove it",
        },
    },
    Rule {
        names: "group.share.delivery.count.limit",
        verdict: Verdict::Refused {
            unless: &["5"],
            why: "decides when records are discarded; set share.delivery.count.limit on each group, and remove it",
        },
    },
    Rule {
        names: "group.share.record.lock.duration.ms",
        verdict: Verdict::Refused {
            unless: &["30000"],
            why: "decides when records are redelivered; set share.record.lock.duration.ms on each group, and remove it",
        },
    },
    Rule {
        names: "producer.id.expiration.ms",
        verdict: Verdict::Refused {
            unless: &["86400000"],
            why: "decides how long retries are deduplicated, which is fixed in mq; remove it",
        },
    },
    Rule {
        names: "remote.log.storage.system.enable confluent.tier.enable confluent.tier.feature",
        verdict: Verdict::Refused {
            unless: &["false"],
            why: "turns on Kafka's tiered storage; set MQ__STORE__URL instead, and remove it",
        },
    },
    Rule {
        names: "transaction.two.phase.commit.enable",
        verdict: Verdict::Refused { unless: &["false"], why: "asks for two-phase commits, which mq lacks; remove it" },
    },
    Rule {
        names: "alter.config.policy.class.name authorizer.class.name client.quota.callback.class config.providers*
                create.topic.policy.class.name *principal.builder.class *sasl.server.callback.handler.class
                *sasl.login.class security.providers *ssl.engine.factory.class",
        verdict: Verdict::Refused {
            unless: &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
            why: "names a Java class, which mq cannot load; use mq's users, ACLs and quotas, and remove it",
        },
    },
    Rule {
        names: "delegation.token.secret.key delegation.token.master.key *sasl.kerberos.service.name",
        verdict: Verdict::Refused {
            unless: &[],
            why: "asks for a login method that mq lacks; use passwords, certificates or OAuth 2.0, and remove it",
        },
    },
    Rule {
        names: "max.connections.per.ip.overrides quota.consumer.default quota.producer.default",
        verdict: Verdict::Refused {
            unless: &[],
            why: "restricts clients; declare quotas, or ACLs with a host, in MQ__CLUSTER__STATE_FILE, and remove it",
        },
    },
    Rule {
        names: "cordoned.log.dirs",
        verdict: Verdict::Refused {
            unless: &[],
            why: "keeps partitions off this broker; run `mqctl cluster drain` instead, and remove it",
        },
    },
    Rule {
        names: "broker.id.command custom.init.script hostname.command port.command rack.command",
        verdict: Verdict::Refused {
            unless: &[],
            why: "is a script, but the image has no shell; write its result into the service, and remove it",
        },
    },
    Rule {
        names: "rp.bootstrap.user",
        verdict: Verdict::Refused {
            unless: &[],
            why: "names Redpanda's first user; replace it with MQ__SECURITY__INITIAL_USER and \
                  MQ__SECURITY__INITIAL_PASSWORD",
        },
    },
    Rule {
        names: "*sasl.oauthbearer.jwks.endpoint.url *sasl.oauthbearer.expected.*",
        verdict: Verdict::Needs(Need::Oidc),
    },
    Rule {
        names: "*ssl.keystore.location *ssl.keystore.filename *ssl.keystore.key *ssl.keystore.certificate.chain",
        verdict: Verdict::Needs(Need::Tls),
    },
    // Details of TLS and SASL. The listeners say whether either is used.
    Rule {
        names: "*ssl.allow.* *ssl.cipher.suites *ssl.enabled.protocols *ssl.endpoint.identification.algorithm *ssl.key.*
                *ssl.keymanager.* *ssl.keystore.* *ssl.protocol *ssl.provider *ssl.secure.* *ssl.trustmanager.*
                *ssl.truststore.* *sasl.client.* *sasl.kerberos.* *sasl.login.* *sasl.oauthbearer.* sasl.mechanism
                sasl.mechanism.* *sasl.server.max.receive.size certificate.password client.listener.name
                client.sasl.mechanism* controller.user inter.broker.user broker.user tls.type tls.truststore.file
                delegation.token.expiry.* delegation.token.max.lifetime.ms password.encoder.*",
        verdict: Verdict::Harmless,
    },
    // Kafka's threads, buffers, timeouts and internal topics, and options whose effect mq always has.
    Rule {
        names: "add.partitions.to.txn.* alter.log.dirs.* auto.include.jmx.reporter auto.leader.rebalance.enable
                background.threads broker.heartbeat.interval.ms broker.id.generation.enable broker.session.timeout.ms
                connection.failed.authentication.delay.ms *connections.max.idle.ms *connections.max.reauth.ms
                control.plane.listener.name controlled.shutdown.* controller.performance.* controller.quorum.append.*
                controller.quorum.auto.join.enable controller.quorum.election.* controller.quorum.fetch.*
                controller.quorum.request.* controller.quorum.retry.* controller.quota.* controller.socket.*
                early.start.listeners fetch.max.bytes follower.* group.* host.name initial.broker.registration.timeout.ms
                inter.broker.protocol.version internal.metadata.* kafka.metrics.* leader.imbalance.* leader.replication.*
                log.cleaner.backoff.ms log.cleaner.dedupe.* log.cleaner.io.* log.cleaner.threads log.dir.failure.timeout.ms
                log.flush.* log.initial.task.delay.ms log.message.downconversion.enable log.message.format.version
                log.retention.check.interval.ms log.roll.jitter.hours *max.connection.creation.rate *max.connections
                max.connections.per.ip max.incremental.fetch.session.cache.slots max.request.partition.size.limit metadata.*
                metric.reporters metrics.* num.*.threads* num.replica.fetchers offset.metadata.max.bytes offsets.commit.*
                offsets.load.* offsets.retention.check.interval.ms offsets.topic.* producer.id.expiration.check.interval.ms
                *.purgatory.purge.interval.requests queued.max.* quota.window.* remote.* replica.* replication.quota.*
                request.timeout.ms reserved.broker.max.id rlmm.config.* rsm.config.* server.max.startup.time.ms
                share.coordinator.* socket.* telemetry.max.bytes transaction.abort.* transaction.partition.verification.enable
                transaction.remove.* transaction.state.log.* transactional.id.expiration.ms
                unclean.leader.election.interval.ms unstable.*",
        verdict: Verdict::Harmless,
    },
    // The images' own variables for the JVM, logging and the formatting of storage.
    Rule {
        names: "cluster.id daemon.* debug enable.kraft gc.log.opts heap.opts home initial.controllers jvm.performance.opts
                jvm.opts kraft.* log4j.* log4j2.* process.opts restart.attempts restart.delay skip.kraft.storage.init tools.log4j.loglevel version",
        verdict: Verdict::Harmless,
    },
    // The settings of clients, which reach the broker's service through a shared `env_file`. Kafka ignores them too.
    Rule {
        names: "auto.offset.reset bootstrap.* broker broker.list broker.url brokers client.id connect.* consumer.*
                external.port fetch.message.max.bytes host hosts internal.port max.partition.fetch.bytes max.poll.*
                max.message.bytes max.request.size producer.* rest.* schema.registry.* security.protocol server servers topic topic.* *.topic
                topics ui.* uri url",
        verdict: Verdict::Harmless,
    },
];
