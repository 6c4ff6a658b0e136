//! The configs of topics: names, defaults, bounds and errors.

use crate::images::configs;
use mq_model::config::{BrokerDefaults, CompactionConfig, ConfigError, TopicConfig};
use mq_model::image::Topic;
use mq_types::TopicId;
use mq_types::compression::Compression;

const DEFAULTS: BrokerDefaults = BrokerDefaults { segment_bytes: 1 << 30, key_window_ms: 300_000 };

fn topic(pairs: &[(&str, &str)]) -> Topic {
    Topic {
        restored: None,
        isolated_for: None,
        earlier_partition_counts: Vec::new(),
        defaults: Default::default(),
        id: TopicId([1; 16]),
        name: "t".to_owned(),
        configs: configs(pairs),
        replication_factor: 1,
        partitions: Vec::new(),
        deleted_at_ms: None,
        charged_to: String::new(),
        queues: Default::default(),
    }
}

fn parse(key: &str, value: &str) -> Result<TopicConfig, ConfigError> {
    TopicConfig::parse(&configs(&[(key, value)]))
}

#[test]
fn the_defaults_are_those_of_kafka() {
    let defaults = TopicConfig {
        tiering: Default::default(),
        max_message_bytes: 1_048_588,
        is_size_limit_set: false,
        compression: None,
        log_append_time: false,
        timestamp_ahead_ms_max: None,
        timestamp_behind_ms_max: None,
        retention_bytes: None,
        retention_ms: Some(604_800_000),
        is_retention_set: false,
        group_retention_ms: Some(604_800_000),
        segment_bytes: None,
        segment_ms: 604_800_000,
        deletes_acked: false,
        compaction: None,
        key_window_ms: None,
    };
    assert_eq!(TopicConfig::default(), defaults);
    assert_eq!(TopicConfig::of(&topic(&[])), defaults);
}

#[test]
fn defaults_and_bounds_are_valid_and_values_out_of_bounds_are_not() {
    let bounds: [(&str, i64, i64); 6] = [
        ("idempotency.window.ms", 120_000, 86_400_000),
        ("max.message.bytes", 0, 1 << 30),
        ("retention.bytes", i64::MIN, i64::MAX),
        ("retention.ms", -1, i64::MAX),
        ("segment.bytes", 65_536, 2_147_483_647),
        ("segment.ms", 1, i64::MAX),
    ];
    for (key, min, max) in bounds {
        for legal in [min, max] {
            assert!(parse(key, &legal.to_string()).is_ok(), "{key}={legal}");
        }
        for illegal in [i128::from(min) - 1, i128::from(max) + 1] {
            let value = illegal.to_string();
            assert_eq!(
                parse(key, &value),
                Err(ConfigError::NotInBounds { key, value: value.clone(), smallest: min, largest: max })
            );
        }
        for illegal in ["", "x", "1.5", " 70000", "70000ms", "-"] {
            assert!(matches!(parse(key, illegal), Err(ConfigError::NotInBounds { .. })), "{key}={illegal:?}");
        }
    }
    for described in TopicConfig::describe(&topic(&[]), DEFAULTS) {
        assert!(parse(described.key, &described.default_value).is_ok(), "{}", described.key);
    }
}

#[test]
fn every_config_sets_its_field() {
    let config = TopicConfig::of(&topic(&[
        ("max.message.bytes", "2048"),
        ("compression.type", "zstd"),
        ("message.timestamp.type", "LogAppendTime"),
        ("retention.bytes", "7"),
        ("retention.ms", "-1"),
        ("segment.bytes", "65536"),
        ("segment.ms", "1000"),
        ("cleanup.policy", "compact,delete"),
        ("delete.retention.ms", "1"),
        ("min.compaction.lag.ms", "2"),
        ("max.compaction.lag.ms", "3"),
        ("min.cleanable.dirty.ratio", "0.25"),
        ("idempotency.window.ms", "3600000"),
    ]));
    let expected = TopicConfig {
        tiering: Default::default(),
        max_message_bytes: 2_048,
        is_size_limit_set: true,
        compression: Some(Compression::Zstd),
        log_append_time: true,
        timestamp_ahead_ms_max: None,
        timestamp_behind_ms_max: None,
        retention_bytes: Some(7),
        retention_ms: None,
        is_retention_set: true,
        group_retention_ms: None,
        segment_bytes: Some(65_536),
        segment_ms: 1_000,
        key_window_ms: Some(3_600_000),
        deletes_acked: false,
        compaction: Some(CompactionConfig {
            delete_retention_ms: 1,
            lag_ms_min: 2,
            lag_ms_max: 3,
            dirty_millionths_min: 250_000,
        }),
    };
    assert_eq!(config, expected);
}

#[test]
fn the_compression_type_is_producer_or_a_codec() {
    assert_eq!(parse("compression.type", "producer").unwrap().compression, None);
    for codec in Compression::ALL {
        assert_eq!(parse("compression.type", codec.name()).unwrap().compression, Some(codec));
    }
    assert_eq!(
        parse("compression.type", "bzip2").unwrap_err().to_string(),
        "compression.type=\"bzip2\" is not possible; choose producer, none, gzip, snappy, lz4, zstd"
    );
}

#[test]
fn values_that_are_not_supported_are_refused() {
    for (key, value) in [("cleanup.policy", "keep"), ("durability", "leader"), ("message.timestamp.type", "")]
    {
        assert!(matches!(parse(key, value), Err(ConfigError::NotAChoice { .. })), "{key}={value}");
    }
    for (key, value) in [("cleanup.policy", "delete"), ("durability", "majority_fsync")] {
        assert!(parse(key, value).is_ok(), "{key}={value}");
    }
}

#[test]
fn the_error_for_an_unknown_config_lists_all_configs() {
    let message = parse("retention.sm", "1").unwrap_err().to_string();
    assert_eq!(
        message,
        "there is no topic config \"retention.sm\"; there are amqp.start, cleanup.policy, compression.type, \
         delete.retention.ms, durability, idempotency.window.ms, local.retention.bytes, local.retention.ms, \
         max.compaction.lag.ms, max.message.bytes, message.timestamp.after.max.ms, \
         message.timestamp.before.max.ms, message.timestamp.type, min.cleanable.dirty.ratio, \
         min.compaction.lag.ms, remote.log.copy.disable, remote.storage.enable, \
         retention.bytes, retention.ms, segment.bytes, segment.ms"
    );
    assert!(TopicConfig::check_key("retention.sm").is_err());
    assert!(TopicConfig::check_key("retention.ms").is_ok());
}

#[test]
fn configs_that_would_weaken_a_guarantee_are_refused() {
    assert_eq!(
        parse("unclean.leader.election.enable", "true").unwrap_err().to_string(),
        "unclean.leader.election.enable cannot be true: a replica that lacks acknowledged records is never elected"
    );
}

#[test]
fn kept_configs_change_nothing_and_are_described_if_they_are_set() {
    for definition in TopicConfig::KEPT {
        let topic = topic(&[(definition.name, &definition.default_value())]);
        assert_eq!(TopicConfig::parse(&topic.configs), Ok(TopicConfig::default()));
        let last = TopicConfig::describe(&topic, DEFAULTS).pop().unwrap();
        assert_eq!((last.key, last.source_is_topic), (definition.name, true));
    }
}

#[test]
fn a_topic_without_a_cleanup_policy_keeps_all_records() {
    let config = parse("cleanup.policy", "none").unwrap();
    assert_eq!((config.retention_ms, config.compaction, config.deletes_acked), (None, None, false));
}

#[test]
fn an_error_shortens_a_long_value() {
    let long = "9".repeat(100_000);
    for error in [parse("retention.ms", &long), parse("durability", &long), parse(&long, "1")] {
        let length = error.unwrap_err().to_string().len();
        assert!(length < 543, "{length} bytes"); // the list of all configs takes most of it
    }
    let zeros = format!("{}1", "0".repeat(100));
    assert!(parse("segment.ms", &zeros).is_err(), "a value is at most 64 bytes long");
}

#[test]
fn values_that_are_not_valid_in_this_version_count_as_not_set() {
    let topic = topic(&[("segment.ms", "-5"), ("compression.type", "brotli"), ("new.key", "1")]);
    assert_eq!(TopicConfig::of(&topic), TopicConfig::default());
    assert!(TopicConfig::describe(&topic, DEFAULTS).iter().all(|described| !described.source_is_topic));
}

#[test]
fn the_description_shows_the_value_in_force_and_its_source() {
    let described = TopicConfig::describe(
        &topic(&[("retention.ms", "1000")]),
        BrokerDefaults { segment_bytes: 1 << 29, ..DEFAULTS },
    );
    let keys: Vec<&str> = described.iter().map(|described| described.key).collect();
    assert!(keys.is_sorted(), "{keys:?}");
    assert_eq!(keys.len(), 21);
    for config in &described {
        let own = config.key == "retention.ms";
        assert_eq!(config.source_is_topic, own, "{}", config.key);
        assert_eq!(config.value == config.default_value, !own, "{}", config.key);
        assert!(config.documentation.ends_with('.'), "{}", config.key);
    }
    let retention = described.iter().find(|config| config.key == "retention.ms").unwrap();
    assert_eq!((retention.value.as_str(), retention.default_value.as_str()), ("1000", "604800000"));
    let segment = described.iter().find(|config| config.key == "segment.bytes").unwrap();
    assert_eq!(segment.value, "536870912", "the broker's own default is in force");
}

#[test]
fn a_topic_that_is_only_compacted_has_no_retention() {
    let config = TopicConfig::of(&topic(&[("cleanup.policy", "compact"), ("retention.bytes", "7")]));
    assert_eq!((config.retention_bytes, config.retention_ms), (None, None));
}

#[test]
fn a_ratio_lies_between_0_and_1() {
    let valid = ["0", "1.0", "-0.1", "1.01", "NaN", ""]
        .map(|value| parse("min.cleanable.dirty.ratio", value).is_ok());
    assert_eq!(valid, [true, true, false, false, false, false]);
}
