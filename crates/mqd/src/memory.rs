//! Determines the memory limit, and fits the allocator, the threads and the defaults of other keys to it.

use crate::config::{Config, MEMORY_BYTES_MIN};
use mq_broker::ControllerOptions;
use mq_broker::access::AccessLimits;
use mq_broker::memory::{MemoryLimit, shares};
use mq_platform::{Memory, platform};
use std::sync::LazyLock;

const MIB: u64 = 1 << 20;
/// The default of a budget's cap with up to 16 GiB of memory, and where the memory is unknown.
const USUAL_CAP_BYTES: u64 = 256 * MIB;
/// A cap has room for four requests of the default size at least.
const SMALLEST_CAP_BYTES: u64 = 64 * MIB;

static DETECTED: LazyLock<Memory> = LazyLock::new(|| platform().memory());

/// The memory limit of a broker with this configuration.
pub(crate) fn limit(config: &Config) -> MemoryLimit {
    choose_limit(config.limits.memory_bytes_max, *DETECTED)
}

fn choose_limit(configured_bytes: u64, detected: Memory) -> MemoryLimit {
    let wanted_bytes = match configured_bytes {
        // The rest of the machine is for the kernel, the page cache and other programs.
        0 => detected.cgroup_bytes.or(detected.machine_bytes.map(|bytes| bytes / 4 * 3)),
        _ => Some(configured_bytes.min(detected.cgroup_bytes.unwrap_or(u64::MAX))),
    };
    wanted_bytes
        .map_or_else(MemoryLimit::default, |bytes| MemoryLimit::new(bytes.max(MEMORY_BYTES_MIN) as usize))
}

/// Must be called before threads start. Some systems give transparent huge pages to every process. Each size class of
/// each thread then occupies up to 2 MiB, however little of it is used.
pub(crate) fn fit_allocator(limit: MemoryLimit) {
    if limit.is_tight() {
        platform().restrict_huge_pages();
    }
    if let Some(delay_ms) = purge_delay_ms(limit) {
        platform().set_purge_delay(delay_ms);
    }
}

/// How long the allocator may keep free pages; `None`: for its usual second. A busy broker frees about 100 MiB in that time,
/// which the pool lends again while the pages are still resident. Returning them sooner costs page faults.
fn purge_delay_ms(limit: MemoryLimit) -> Option<u16> {
    match limit.size_bytes()? as u64 / MIB {
        0..512 => Some(0),
        512..=1_024 => Some(10),
        _ => None,
    }
}

/// The number of threads for a runtime, if the limit allows fewer than one per processor.
pub(crate) fn threads_max(limit: MemoryLimit) -> Option<usize> {
    let processors_count = std::thread::available_parallelism().map_or(1, usize::from);
    let count = limit.fit(processors_count, shares::BYTES_PER_RUNTIME_THREAD);
    (count < processors_count).then_some(count)
}

/// Lowers the defaults of the keys that bound memory outside the pool. From a limit of 4 GiB on, nothing is lowered.
///
/// A key that is set keeps its value, so that an operator can divide the memory differently. A copy of the example file sets
/// all keys without that intention, hence the warning.
pub(crate) fn fit_defaults(mut config: Config, is_set: &dyn Fn(&str) -> bool) -> Config {
    let limit = limit(&config);
    let defaults = Config::default();
    let choose = |key: &str, value: usize, default: usize, divisor: usize| {
        let fitted = limit.fit(default, divisor);
        if !is_set(key) {
            return fitted;
        }
        if fitted < default.min(value) {
            tracing::warn!(
                "{key} is set to {value}, but the memory limit is sized for {fitted}; unset the key, or raise \
                 limits.memory_bytes_max"
            );
        }
        value
    };
    macro_rules! fit {
        ($section:ident.$key:ident, $divisor:expr) => {
            let key = concat!(stringify!($section), ".", stringify!($key));
            let chosen =
                choose(key, config.$section.$key as usize, defaults.$section.$key as usize, $divisor);
            config.$section.$key = chosen.try_into().expect("it is the key's value, or at most its default");
        };
    }

    fit!(log.journal_bytes, shares::JOURNAL_DIVISOR);
    fit!(compaction.key_map_bytes, shares::KEY_MAP_DIVISOR);
    fit!(store.object_bytes, shares::OBJECT_DIVISOR);
    fit!(groups.state_bytes_max, shares::GROUP_STATE_DIVISOR);
    fit!(groups.idempotency_bytes_max, shares::IDEMPOTENCY_KEYS_DIVISOR);
    fit!(limits.queue_state_bytes_max, shares::QUEUE_STATE_DIVISOR);
    fit!(limits.cluster_partitions_max, shares::BYTES_PER_PARTITION);
    fit!(limits.connections_max, shares::BYTES_PER_CONNECTION);
    fit!(limits.calls_max, shares::BYTES_PER_CALL);
    fit!(limits.followed_partitions_max, shares::BYTES_PER_FOLLOWED_PARTITION);
    config
}

/// How many partitions all queues together may have.
pub(crate) fn queue_partitions_max(config: &Config) -> u32 {
    match config.limits.queue_partitions_max {
        0 => limit(config).fit(u32::MAX as usize, shares::BYTES_PER_QUEUE_PARTITION) as u32,
        configured => configured,
    }
}

/// Lowers the limits on metadata that have no config key.
pub(crate) fn fit_metadata(limit: MemoryLimit, usual: ControllerOptions) -> ControllerOptions {
    let fit_items = |count| limit.fit(count, shares::BYTES_PER_METADATA_ITEM);
    ControllerOptions {
        topology_bytes_max: limit.fit(usual.topology_bytes_max, shares::TOPOLOGY_DIVISOR),
        hosts_max: fit_items(usual.hosts_max),
        policies_max: fit_items(usual.policies_max),
        configured_groups_max: fit_items(usual.configured_groups_max),
        access: AccessLimits {
            users_max: fit_items(usual.access.users_max),
            roles_max: limit.fit(usual.access.roles_max, shares::BYTES_PER_ROLE),
            rules_max: limit.fit(usual.access.rules_max, shares::BYTES_PER_ACL),
            permissions_max: limit.fit(usual.access.permissions_max, shares::BYTES_PER_ACL),
        },
        ..usual
    }
}

/// The cap of a budget for which the configuration has this value.
pub(crate) fn cap_bytes(config: &Config, configured_bytes: u64) -> usize {
    if configured_bytes > 0 {
        return configured_bytes as usize;
    }
    let of_key = Some(config.limits.memory_bytes_max).filter(|bytes| *bytes > 0);
    let memory_bytes = [of_key, DETECTED.cgroup_bytes, DETECTED.machine_bytes].into_iter().flatten().min();
    memory_bytes.map_or(USUAL_CAP_BYTES, default_cap_bytes) as usize
}

/// The cap of the flow-control windows. Even idle connections keep theirs, so they get little of a small pool.
pub(crate) fn windows_cap_bytes(config: &Config) -> usize {
    let cap_bytes = cap_bytes(config, config.limits.windows_bytes_max);
    if config.limits.windows_bytes_max > 0 {
        cap_bytes
    } else {
        limit(config).fit(cap_bytes, shares::POOL_BUDGET_DIVISOR)
    }
}

fn default_cap_bytes(memory_bytes: u64) -> u64 {
    let usual_bytes =
        (memory_bytes / shares::POOL_BUDGET_DIVISOR as u64).clamp(SMALLEST_CAP_BYTES, USUAL_CAP_BYTES);
    usual_bytes.max(memory_bytes / shares::LARGE_POOL_BUDGET_DIVISOR as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cap_follows_the_memory() {
        let caps_mib =
            [65_536, 8_192, 2_048, 256].map(|memory_mib| default_cap_bytes(memory_mib * MIB) / MIB);
        assert_eq!(caps_mib, [1_024, 256, 128, 64]);
    }

    #[test]
    fn the_limits_on_metadata_follow_a_memory_limit_below_1_gib() {
        let usual = ControllerOptions::default();
        assert_eq!(fit_metadata(MemoryLimit::new(1 << 30), usual), usual);

        let small = fit_metadata(MemoryLimit::new(256 << 20), usual);
        assert_eq!(small.topology_bytes_max, 2 << 20);
        assert_eq!([small.hosts_max, small.policies_max, small.configured_groups_max], [2_621; 3]);
        let access =
            AccessLimits { users_max: 2_621, roles_max: 256, rules_max: 5_242, permissions_max: 5_242 };
        assert_eq!(small.access, access);
    }

    #[test]
    fn the_limit_is_that_of_the_key_or_the_cgroup_or_a_part_of_the_machine() {
        let machine = Memory { machine_bytes: Some(4_096 * MIB), cgroup_bytes: None };
        let container = Memory { cgroup_bytes: Some(512 * MIB), ..machine };
        let limit_mib =
            |key_mib: u64, detected| choose_limit(key_mib * MIB, detected).size_bytes().map(|it| it >> 20);

        assert_eq!(limit_mib(0, Memory::default()), None);
        assert_eq!(limit_mib(0, machine), Some(3_072));
        assert_eq!(limit_mib(0, container), Some(512));
        assert_eq!(limit_mib(256, container), Some(256));
        assert_eq!(limit_mib(1_024, container), Some(512));
        assert_eq!(limit_mib(4_000, machine), Some(4_000));
    }
}
