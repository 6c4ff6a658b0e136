//! The verdict on each of RabbitMQ's configuration keys and plugins, and on each variable of its images, that is not
//! translated.

use crate::config::drop_in::rules::{OFF, Rule, Verdict};
use crate::config::drop_in::translation::Need;

/// The first rule that names a property applies.
pub(super) const RULES: &[Rule] = &[
    Rule {
        names: "*ssl*fail_if_no_peer_cert",
        verdict: Verdict::Refused {
            unless: OFF,
            why: "requires a certificate of every client, but mq also admits a password without one; create users without \
                  passwords for the certificates, and remove it",
        },
    },
    Rule {
        names: "loopback_users loopback_users.*",
        verdict: Verdict::Refused {
            unless: &["false", "none", "[]"],
            why: "confines a user to the broker's own machine, but mq's users log in from anywhere; delete that user, and \
                  remove it",
        },
    },
    Rule {
        names: "default_permissions.*",
        verdict: Verdict::Refused {
            unless: &[".*"],
            why: "restricts the first user, who is an administrator in mq; declare users in definitions, and remove it",
        },
    },
    Rule {
        names: "default_user_tags.administrator",
        verdict: Verdict::Refused {
            unless: &["true"],
            why: "restricts the first user, who is an administrator in mq; declare users in definitions, and remove it",
        },
    },
    Rule {
        names: "default_users.* default_policies.* default_limits.* vhosts",
        verdict: Verdict::Refused {
            unless: &[],
            why: "declares users, virtual hosts or their defaults; declare them in /etc/rabbitmq/definitions.json, and \
                  remove it",
        },
    },
    Rule {
        names: "auth_backends auth_backends.* auth_ldap.* auth_http.* auth_cache.* enable_ldap ldap_*",
        verdict: Verdict::Refused {
            unless: &["internal", "rabbit_auth_backend_internal", "false", "no"],
            why: "asks another system about logins; use mq's own users or MQ__OIDC__ISSUER, and remove it",
        },
    },
    Rule {
        names: "auth_mechanisms.*",
        verdict: Verdict::Refused {
            unless: &["PLAIN", "AMQPLAIN", "EXTERNAL"],
            why: "names a mechanism that mq lacks; use PLAIN, AMQPLAIN or EXTERNAL",
        },
    },
    Rule {
        names: "management.disable_basic_auth management.restrictions.* credential_validator.*",
        verdict: Verdict::Refused {
            unless: OFF,
            why: "is a restriction that mq cannot enforce; remove it if you can do without",
        },
    },
    Rule {
        names: "definitions.import_backend",
        verdict: Verdict::Refused {
            unless: &["local_filesystem"],
            why: "downloads the definitions; mount them at /etc/rabbitmq/definitions.json, and remove it",
        },
    },
    Rule {
        names: "proxy_protocol management.path_prefix message_interceptors.*",
        verdict: Verdict::Refused { unless: OFF, why: "asks for a feature that mq lacks; remove it" },
    },
    Rule {
        names: "mqtt.* stomp.* web_mqtt.* web_stomp.* stream.listeners.* stream.advertised_* plugin.rabbitmq_mqtt
                plugin.rabbitmq_stomp plugin.rabbitmq_web_mqtt* plugin.rabbitmq_web_stomp* plugin.rabbitmq_amqp1_0
                plugin.rabbitmq_stream",
        verdict: Verdict::Refused {
            unless: &[],
            why: "belongs to a protocol that mq does not serve; remove it if the clients use only AMQP 0-9-1",
        },
    },
    Rule {
        names: "node_type",
        verdict: Verdict::Refused {
            unless: &["stats"],
            why: "joins a cluster; set MQ__BROKER__ID, MQ__PEER__LISTEN, MQ__PEER__ADVERTISE and MQ__PEER__SEEDS, and \
                  remove it",
        },
    },
    Rule {
        names: "cluster_formation.classic_config.* cluster_formation.dns.* cluster_formation.k8s.*
                cluster_formation.consul.* cluster_formation.etcd.* cluster_formation.aws.*
                cluster_formation.peer_discovery_backend cluster_nodes cluster_node_name",
        verdict: Verdict::Needs(Need::Peers),
    },
    Rule { names: "auth_oauth2.* management.oauth_*", verdict: Verdict::Needs(Need::Oidc) },
    Rule {
        names: "ssl_options ssl_listeners *ssl*certfile *ssl*keyfile management.listener.ssl",
        verdict: Verdict::Needs(Need::Tls),
    },
    // Erlang's and RabbitMQ's resources, timeouts, logging and statistics, and options whose effect mq always has.
    Rule {
        names: "anonymous_login_* background_gc_* channel_max* classic_queue.* cluster_exchange_limit cluster_formation.*
                cluster_keepalive_interval cluster_name cluster_partition_handling* cluster_queue_limit cluster_tags.*
                collect_statistics* connection_max consumer_max_per_channel default_queue_type default_user_tags.*
                default_worker_pool_size definitions.* delegate_count deprecated_features.* disk_free_* distribution.*
                erlang.* exchange_types.* frame_max handshake_timeout heartbeat hipe_compile initial_frame_max
                link_max_per_session log log.* log_levels management.* management_agent.* memory_monitor_interval
                message_store_shutdown_timeout metadata_store.* mirroring_sync_* mnesia_table_loading_* motd_file
                net_ticktime node_tags.* num_acceptors.* password_hashing_module prevent_startup_if_node_was_reset product.*
                prometheus.* queue_index_embed_msgs_below queue_leader_locator queue_master_locator queue_types.*
                quorum_queue.* raft.* ranch_connection_max reverse_dns_lookups runtime_parameters.*
                session_max_per_connection socket_writer.* ssl_* stream.* sysmon_handler.* tcp_listen_options*
                total_memory_available_override_value vhost_max vhost_restart_strategy vm_memory_*",
        verdict: Verdict::Harmless,
    },
    // The images' own variables. `default_queue_type` and the like are covered above.
    Rule {
        names: "allow_input cluster_rebalance ctl_* data_dir dist_port distribution_buffer_size erl_cookie erlang_cookie
                feature_flags* force_boot home io_thread_pool_size keep_pid_file_on_exit log_base logs max_number_of_*
                nodename node_name node_default_queue_type pid_file plugins_* sasl_logs scheduler_bind_type
                ulimit_nofiles use_longname version",
        verdict: Verdict::Harmless,
    },
    // Plugins that mq has built in, or that do nothing until a key or a definition, which is checked, refers to them.
    Rule {
        names: "plugin.rabbitmq_management* plugin.rabbitmq_*_management plugin.rabbitmq_prometheus
                plugin.rabbitmq_*_prometheus plugin.rabbitmq_web_dispatch plugin.rabbitmq_top plugin.rabbitmq_tracing
                plugin.rabbitmq_consistent_hash_exchange plugin.rabbitmq_delayed_message_exchange plugin.rabbitmq_auth_*
                plugin.rabbitmq_peer_discovery_* plugin.rabbitmq_federation* plugin.rabbitmq_shovel",
        verdict: Verdict::Harmless,
    },
    // The settings of clients, which reach the broker's service through a shared `env_file`. RabbitMQ ignores them too.
    Rule {
        names: "amqp_port amqp_url broker_url connection_string dsn exchange* host hostname pass port prefetch* protocol
                queue* routing_key scheme server ui_port uri url user virtual_host *_exchange *_queue",
        verdict: Verdict::Harmless,
    },
];
