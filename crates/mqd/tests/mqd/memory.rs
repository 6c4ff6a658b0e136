//! `mqd` with a memory limit: the allocator, the metrics, and the defaults of other keys.

use mq_client::v1::CreateTopicRequest;
use mq_client::v1::admin_service_client::AdminServiceClient;
use mq_tests::process::Mqd;

const LIMIT: (&str, &str) = ("MQ__LIMITS__MEMORY_BYTES_MAX", "128MiB");
/// The direct I/O buffers of four shards. The heap is a far larger mapping.
const DIRECT_BUFFERS_KIB: u64 = 16 << 10;

/// Asks whether a topic with more partitions than fit into [`LIMIT`] could be created.
async fn validate_large_topic(mqd: &Mqd) -> Result<(), String> {
    let request = CreateTopicRequest {
        topic: "large".to_owned(),
        partition_count: 3_300,
        validate_only: true,
        ..Default::default()
    };
    let response = AdminServiceClient::new(mqd.channel().await).create_topic(request).await;
    response.map(drop).map_err(|status| status.message().to_owned())
}

#[tokio::test]
async fn a_small_limit_restricts_huge_pages_sizes_the_pool_and_limits_partitions() {
    let mqd = Mqd::fresh(&[LIMIT]);
    let refusal = validate_large_topic(&mqd).await.unwrap_err();
    assert!(refusal.contains("3276") && refusal.contains("limits.memory_bytes_max"), "{refusal}");

    let (_, metrics) = mqd.admin_get("/metrics");
    assert!(metrics.contains("mq_memory_limit_bytes 134217728\n"), "{metrics}");
    assert!(metrics.contains("mq_memory_pool_bytes 50331648\n"), "{metrics}");

    let eligible_kib = eligible_for_huge_pages_kib(mqd.id());
    assert!(mq_platform::is_fallback() || eligible_kib <= DIRECT_BUFFERS_KIB, "{eligible_kib} KiB");

    let has = |path: &str, part: &str| std::fs::read_to_string(path).is_ok_and(|text| text.contains(part));
    if has("/sys/kernel/mm/transparent_hugepage/enabled", "[madvise]")
        && has("/proc/self/status", "THP_enabled:\t1")
    {
        assert!(
            has(&format!("/proc/{}/status", mqd.id()), "THP_enabled:\t1"),
            "direct I/O has lost its huge pages"
        );
    }
}

fn eligible_for_huge_pages_kib(pid: u32) -> u64 {
    let maps = std::fs::read_to_string(format!("/proc/{pid}/smaps")).expect("the broker runs");
    let mut size_kib = 0;
    let mut eligible_kib = 0;
    for line in maps.lines() {
        match Vec::from_iter(line.split_whitespace())[..] {
            ["Size:", kib, _] => size_kib = kib.parse::<u64>().expect("it is a number"),
            ["THPeligible:", "1"] => eligible_kib += size_kib,
            _ => {}
        }
    }
    eligible_kib
}

#[tokio::test]
async fn a_key_that_is_set_is_not_lowered_even_if_it_has_its_default_value() {
    for value in ["5000", "100000"] {
        let mqd = Mqd::fresh(&[LIMIT, ("MQ__LIMITS__CLUSTER_PARTITIONS_MAX", value)]);
        assert_eq!(validate_large_topic(&mqd).await, Ok(()));
        mqd.wait_for_log(&format!(
            "cluster_partitions_max is set to {value}, but the memory limit is sized for 3276"
        ));
    }
}
