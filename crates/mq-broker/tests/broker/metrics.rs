//! The metrics: right numbers, on a page that strict parsers accept.

use crate::cluster::{new_cluster, start_three};
use crate::groups::commit;
use crate::running::{
    batch, client, create, delete, metric, one, partition, patient_limits, produce, read_all, request,
    resolved, start, start_with, unary, wait_for_some, wait_until,
};
use mq_broker::controller::Request;
use mq_broker::memory::MemoryLimit;
use mq_broker::{Broker, Limits, Produce, Session, WhenFull};
use mq_log::{Disk, OsDisk};
use mq_testkit::Cluster;
use mq_types::{Offset, QuorumId};
use std::collections::{BTreeMap, BTreeSet};

/// Parses the page as strictly as a strict parser does, and returns each series with its value. Metadata must come once
/// and before the samples; no family may be in two places, and no series twice.
fn parse_strictly(page: &str) -> BTreeMap<String, String> {
    let (mut series, mut metadata, mut families) = (BTreeMap::new(), BTreeSet::new(), Vec::<String>::new());
    let lines = page.strip_suffix("# EOF\n").expect("the page is complete").lines();
    for line in lines {
        if let Some(comment) = line.strip_prefix("# ") {
            let mut words = comment.split(' ');
            let (kind, family) = (words.next().expect("a kind"), words.next().expect("a name"));
            assert!(["HELP", "TYPE", "UNIT"].contains(&kind), "{line}");
            assert!(metadata.insert((kind.to_owned(), family.to_owned())), "twice: {line}");
            if families.last().is_none_or(|last| last != family) {
                assert!(!families.iter().any(|other| other == family), "{family} is in two places");
                families.push(family.to_owned());
            }
            continue;
        }
        let (name, value) = line.rsplit_once(' ').expect("a sample has a value");
        let family = families.last().expect("metadata come first");
        let suffix = name.split('{').next().and_then(|bare| bare.strip_prefix(family.as_str()));
        let suffixes = ["", "_total", "_bucket", "_sum", "_count"];
        assert!(
            suffix.is_some_and(|suffix| suffixes.contains(&suffix)),
            "{name} does not belong to {family}"
        );
        assert!(value.parse::<f64>().is_ok(), "{line}");
        assert!(series.insert(name.to_owned(), value.to_owned()).is_none(), "twice: {name}");
    }
    series
}

fn metrics(broker: &Broker) -> BTreeMap<String, String> {
    parse_strictly(&broker.metrics().encode())
}

fn high_watermark(broker: &Broker, number: u32) -> Option<String> {
    let name = format!("mq_partition_high_watermark{{topic=\"orders\",partition=\"{number}\"}}");
    metrics(broker).remove(&name)
}

#[tokio::test(flavor = "multi_thread")]
async fn records_bytes_and_failures_are_counted() {
    let broker = start().await;
    create(&broker, "orders", 1).await;
    produce(&broker, "orders", 0, &["a", "b"]).await;
    read_all(&broker, "orders", 0, 0).await;
    let orders = resolved(&broker, "orders", 0);
    client(&broker).fetch(&orders, -1, 1).await.expect_err("it is out of range");
    // The first produce is refused at once. The second one is refused by its shard, and counts when the caller learns
    // the outcome.
    client(&broker)
        .produce(request(partition("order", 0), batch(["c"])), WhenFull::Wait)
        .await
        .err()
        .expect("no such topic");
    let late =
        Produce { expected_next_offset: Some(Offset(0)), ..request(partition("orders", 0), batch(["c"])) };
    let accepted = client(&broker).produce(late, WhenFull::Wait).await.expect("it is accepted");
    accepted.outcome().await.expect_err("2 is the next offset");
    let found = metrics(&broker);
    let batch_bytes = batch(["a", "b"]).len_bytes().to_string();
    for (name, value) in [
        ("mq_produced_records_total", "2"),
        ("mq_produced_bytes_total", &batch_bytes),
        ("mq_fetched_records_total", "2"),
        ("mq_fetched_bytes_total", &batch_bytes),
        ("mq_partition_high_watermark{topic=\"orders\",partition=\"0\"}", "2"),
        ("mq_errors_total{reason=\"OFFSET_OUT_OF_RANGE\"}", "1"),
        ("mq_errors_total{reason=\"UNKNOWN_TOPIC\"}", "1"),
        ("mq_errors_total{reason=\"UNEXPECTED_NEXT_OFFSET\"}", "1"),
        ("mq_partitions_led", "1"),
        ("mq_replicas", "1"),
        ("mq_controller_led", "1"),
        ("mq_leader_changes_total", "2"),
        ("mq_commit_seconds_count", "1"),
    ] {
        assert_eq!(found.get(name).map(String::as_str), Some(value), "{name} in {found:#?}");
    }
    let files = |name: &str| found[name].parse::<u64>().expect("a count");
    assert!((10..=files("process_max_fds")).contains(&files("process_open_fds")), "{found:#?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn syncs_of_the_whole_file_system_are_counted_and_can_be_forbidden() {
    for syncfs in [true, false] {
        let broker = start_with(&|options| {
            options.syncfs = syncfs;
            options.shards = 1;
        })
        .await;
        // One round creates the files of all these partitions.
        create(&broker, "orders", 16).await;
        let has_synced_all = metrics(&broker)["mq_file_system_syncs_total"] != "0";
        let stopped = broker.stop().await;
        let is_safe_here = OsDisk::new(stopped.files()).can_sync_all();
        assert_eq!(has_synced_all, syncfs && is_safe_here);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_live_topic_of_a_name_has_series() {
    let broker = start().await;
    let old = create(&broker, "orders", 2).await;
    produce(&broker, "orders", 0, &["a", "b"]).await;
    assert_eq!(high_watermark(&broker, 0).as_deref(), Some("2"));
    delete(&broker, "orders", false).await;
    assert_eq!(high_watermark(&broker, 0), None, "nobody is told of what lies in the trash");
    create(&broker, "orders", 1).await;
    produce(&broker, "orders", 0, &["c"]).await;
    assert_eq!(high_watermark(&broker, 0).as_deref(), Some("1"));
    assert_eq!(high_watermark(&broker, 1), None);
    assert_eq!(metrics(&broker)["mq_partitions_led"], "1");
    delete(&broker, "orders", false).await;
    client(&broker)
        .change_metadata(Request::RestoreTopic { topic_id: old.id })
        .await
        .expect("its name is free");
    assert_eq!(high_watermark(&broker, 0).as_deref(), Some("2"));
    assert_eq!(metrics(&broker)["mq_partitions_led"], "2");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_partitions_with_metrics_of_their_own_is_limited() {
    let limits = Limits { metrics_partitions_max: 2, ..patient_limits() };
    let broker = start_with(&|options| options.limits = limits).await;
    create(&broker, "orders", 3).await;
    let found = metrics(&broker);
    let listed = found.keys().filter(|name| name.starts_with("mq_partition_size_bytes{")).count();
    assert_eq!((listed, found["mq_partitions_led"].as_str()), (2, "3"), "the sums are of all");
    assert_eq!(found[r#"mq_partitions_omitted{reason="limit"}"#], "1");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_finding_has_a_series_until_its_cause_is_gone() {
    let broker = start_with(&|options| options.limits.log_files_open_max = 4).await;
    let series = r#"mq_health_findings{code="LOW_OPEN_FILES_LIMIT",severity="warning"}"#;
    create(&broker, "orders", 2).await;
    assert_eq!(wait_for_some("the finding is exported", || metrics(&broker).remove(series)).await, "1");

    delete(&broker, "orders", true).await;
    wait_until("the series is gone", || !metrics(&broker).contains_key(series)).await;
    assert!(metric(&broker, "mq_health_check_timestamp_seconds") > 0.0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_process_its_disk_and_its_connections_are_measured() {
    let broker = start_with(&|options| options.version = "1.2.3".to_owned()).await;
    let value = |name: &str| metric(&broker, name);
    assert_eq!(value(r#"mq_build_info{version="1.2.3"}"#), 1.0);
    let cluster_id = client(&broker).image().cluster_id.clone();
    assert_eq!(value(&format!(r#"mq_cluster_info{{cluster_id="{cluster_id}"}}"#)), 1.0);
    assert!(value("mq_disk_size_bytes") > value("mq_disk_available_bytes"));
    assert!(value("process_cpu_seconds_total") > 0.0);

    if cfg!(target_os = "linux") {
        let found = metrics(&broker);
        let sizes = ["resident_memory_anon", "resident_memory", "virtual_memory"]
            .map(|name| found[&format!("process_{name}_bytes")].parse::<u64>().unwrap());
        assert!(sizes[0] > 1 << 20 && sizes.is_sorted(), "{sizes:?}");
        assert!(value("process_threads") > 2.0);
        let age_seconds = mq_broker::wall_ms() as f64 / 1e3 - value("process_start_time_seconds");
        assert!(age_seconds.abs() < 24.0 * 3_600.0, "{age_seconds}");
    }

    let connections =
        || ["kafka", "amqp"].map(|name| value(&format!("mq_connections{{protocol=\"{name}\"}}")));
    let listed =
        broker.list_connection(Session::anonymous(([127, 0, 0, 1], 9).into(), "kafka"), Default::default());
    assert_eq!(connections(), [1.0, 0.0]);
    drop(listed);
    assert_eq!(connections(), [0.0, 0.0]);
    broker.stop().await;
}

/// Waits until one of the brokers shows all these values at once.
async fn wait_for_values(cluster: &Cluster, values: &[(&str, &str)]) {
    let has_all = |found: &BTreeMap<String, String>| {
        values.iter().all(|(name, value)| found.get(*name).is_some_and(|shown| shown == value))
    };
    wait_for_some(&format!("{values:?}"), || cluster.brokers().map(metrics).find(has_all)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_broker_down_shows_as_lag_and_under_replication_and_two_as_no_leader() {
    let mut cluster = start_three().await;
    cluster.create("orders", Some(3)).await;
    let (connected, lag) = (r#"mq_peer_connected{peer="3"}"#, r#"mq_follower_lag_entries{peer="3"}"#);
    let out_of_sync = r#"mq_follower_out_of_sync_seconds{peer="3"}"#;
    let (led, leaderless) = ("mq_partitions_led", "mq_partitions_leaderless");
    let under_replicated = "mq_partitions_under_replicated";
    wait_for_values(&cluster, &[(led, "1"), (leaderless, "0"), (under_replicated, "0")]).await;
    wait_for_values(&cluster, &[(connected, "1")]).await;

    cluster.stop(3).await;
    let broker_down = r#"mq_health_findings{code="BROKER_DOWN",severity="error"}"#;
    wait_for_values(&cluster, &[(broker_down, "1")]).await;
    wait_for_values(&cluster, &[(connected, "0"), (leaderless, "0"), (under_replicated, "1")]).await;
    unary(&client(&cluster[1]), one("orders", "a")).await.expect("two replicas are a majority");
    for (name, zero) in [(lag, "0"), (out_of_sync, "0.0")] {
        let of_broker_2 = name.replace('3', "2");
        let of_broker_1 = name.replace('3', "1");
        let only_3_lags = |found: &BTreeMap<String, String>| {
            let other = found.get(&of_broker_1).or(found.get(&of_broker_2));
            other.is_some_and(|value| value == zero) && found[name] != zero
        };
        wait_for_some(name, || cluster.brokers().map(metrics).find(only_3_lags)).await;
    }

    cluster.kill(2).await;
    wait_for_values(&cluster, &[(led, "0"), (leaderless, "1"), ("mq_controller_led", "0")]).await;
    let no_controller = r#"mq_health_findings{code="LEADERLESS_CONTROLLER",severity="error"}"#;
    wait_for_values(&cluster, &[(broker_down, "2"), (no_controller, "1")]).await;
    cluster.kill(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_have_a_limited_number_of_series_and_none_for_an_unknown_lag() {
    let broker = start_with(&|options| {
        options.controller.coordinators_count = 1;
        options.limits.metrics_group_series_max = 2;
    })
    .await;
    create(&broker, "t", 2).await;
    produce(&broker, "t", 0, &["a", "b", "c"]).await;
    produce(&broker, "t", 1, &["a"]).await;
    // The last group is out of range, and so takes the place of the second.
    for (group, offset) in [("a", 1), ("ab", 1), ("b\"", 4)] {
        commit(&broker, group, "t", offset).await;
    }
    let lag_seconds = r#"mq_group_lag_seconds{group="a",topic="t"}"#;
    let mut found = wait_for_some("all are measured", || {
        Some(metrics(&broker))
            .filter(|found| found["mq_groups_omitted"] == "1" && found.contains_key(lag_seconds))
    })
    .await;
    let seconds = found.remove(lag_seconds).unwrap();
    assert!((0.001..600.0).contains(&seconds.parse::<f64>().unwrap()), "{seconds}");
    let series =
        found.iter().filter_map(|(name, value)| Some(format!("{} {value}", name.strip_prefix("mq_group_")?)));
    assert_eq!(
        Vec::from_iter(series),
        [
            r#"lag_records{group="a",topic="t"} 3.0"#,
            r#"members{group="a"} 0"#,
            r#"members{group="b\""} 0"#,
            r#"partitions_out_of_range{group="a",topic="t"} 0.0"#,
            r#"partitions_out_of_range{group="b\"",topic="t"} 1.0"#,
            r#"rebalances_total{group="a"} 0"#,
            r#"rebalances_total{group="b\""} 0"#,
        ]
    );
    broker.stop().await;
}

/// The names of the metrics that this text mentions.
fn metric_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with("mq_") || word.starts_with("process_")).collect()
}

#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux, which reports the memory of a process")]
#[tokio::test(flavor = "multi_thread")]
async fn brokers_export_every_metric_that_the_dashboard_and_the_alerts_use() {
    let mut cluster = new_cluster();
    let mut options = [1, 2, 3].map(|id| cluster.options(id));
    options[0].limits.memory = MemoryLimit::new(1 << 30);
    cluster.start_with(options.into()).await;
    cluster.wait_for_voters(QuorumId::CONTROLLER, 3).await;
    cluster.wait_for_connections().await;

    // Two replicas cause a finding.
    cluster.create("t", Some(2)).await;
    commit(&cluster[1], "g", "t", 0).await;
    client(&cluster[1])
        .queues()
        .open("t", "q", mq_broker::QueueDefaults::Native)
        .await
        .expect("it is created");
    // A reason has a series only after its first error.
    let refused =
        client(&cluster[1]).produce(request(partition("none", 0), batch(["a"])), WhenFull::Wait).await;
    refused.err().expect("no such topic");
    let series = wait_for_some("a leader reports its followers, and a peer has told its time", || {
        let series = cluster.brokers().flat_map(|broker| metrics(broker).into_keys());
        let series = Vec::from_iter(series).join("\n");
        ["mq_follower_", "mq_peer_clock_", "mq_group_lag_", "mq_queue_", "mq_health_findings"]
            .iter()
            .all(|name| series.contains(name))
            .then_some(series)
    })
    .await;
    for text in [
        include_str!("../../../../deploy/monitoring/dashboard.json"),
        include_str!("../../../../deploy/monitoring/alerts.yaml"),
    ] {
        // Only brokers with TLS have this one; the tests of whole processes look for it.
        let text = &text.replace("mq_certificate_expiry_timestamp_seconds", "");
        let used = metric_names(text);
        assert!(used.contains("mq_round_seconds_bucket"), "names are found in {text}");
        assert_eq!(&used - &metric_names(&series), BTreeSet::new(), "these are used, but not exported");
    }
    for id in 1..=3 {
        cluster.kill(id).await;
    }
}
