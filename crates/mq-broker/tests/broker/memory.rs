//! The memory pool: reserves, order, cancellation, oversized requests and caches, and a broker with a tiny pool.

use crate::running::{
    LONG, batch, client, compressed, create, create_with, metric, partition, read_all, request, resolved,
    start_with, unary,
};
use futures::FutureExt;
use futures::future::join_all;
use mq_broker::WhenFull;
use mq_broker::memory::{Budget, CacheEntries, MemoryLimit, MemoryPool, Permit, Purpose};
use mq_types::{Compression, ErrorReason};
use std::collections::VecDeque;
use tokio::task::yield_now;
use tokio::time::timeout;

const KIB: usize = 1 << 10;
const POOL_BYTES: usize = 768 * KIB;
const NO_CAP: usize = usize::MAX;

fn pool() -> MemoryPool {
    let limit = MemoryLimit::new(2_048 * KIB);
    assert_eq!(limit.pool_bytes(), POOL_BYTES);
    MemoryPool::new(limit)
}

fn used_bytes(pool: &MemoryPool) -> usize {
    pool.usage().values().sum()
}

/// Takes all that the budget gives, in small steps.
fn exhaust(budget: &Budget) -> Permit {
    let mut permit = budget.empty_permit();
    while permit.try_grow(KIB) {
        assert!(permit.size_bytes() <= POOL_BYTES, "one budget has more than the pool");
    }
    permit
}

#[test]
fn budgets_together_stay_within_the_pool_and_each_leaves_some_for_the_next() {
    let pool = pool();
    let budgets = [(); 3].map(|()| pool.budget(Purpose::ClientState, NO_CAP));
    let permits = budgets.each_ref().map(exhaust);

    assert_eq!(permits.each_ref().map(|it| it.size_bytes() / KIB), [506, 172, 62]);
    assert!(used_bytes(&pool) <= POOL_BYTES);
    drop(permits);
    assert_eq!(used_bytes(&pool), 0);
}

#[test]
fn replication_and_acks_keep_their_reserves_in_an_overdrawn_pool() {
    let pool = pool();
    let [responses, replication, acks] =
        [Purpose::Responses, Purpose::Replication, Purpose::Coordination].map(|it| pool.budget(it, NO_CAP));
    let _oversized = responses.try_acquire(2 * POOL_BYTES).expect("the budget is below its reserve");

    assert!(responses.try_acquire(1).is_none());
    assert_eq!(exhaust(&replication).size_bytes(), 18 * KIB);
    assert_eq!(exhaust(&acks).size_bytes(), 9 * KIB);
}

#[test]
fn a_refusal_is_retriable_and_names_the_memory_limit_unless_the_cap_is_the_cause() {
    for (cap_bytes, names_limit) in [(KIB, false), (100 * KIB, false), (NO_CAP, true)] {
        let budget = pool().budget(Purpose::Batches, cap_bytes);
        let all = exhaust(&budget);
        let refusal = budget.admit(KIB, || "the cap".to_owned()).unwrap_err();

        assert_eq!(all.size_bytes() < cap_bytes, names_limit);
        assert_eq!(refusal.reason(), ErrorReason::Overloaded);
        assert_eq!(refusal.to_string().contains("limits.memory_bytes_max"), names_limit, "{refusal}");
    }
}

#[test]
fn an_oversized_request_is_starved_neither_by_later_ones_nor_by_a_small_lasting_permit() {
    let budget = pool().budget(Purpose::Responses, NO_CAP);
    let _lasting = budget.try_acquire(KIB).unwrap();
    let earlier = budget.try_acquire(100 * KIB).unwrap();
    let mut oversized = budget.acquire(2 * POOL_BYTES).boxed();
    let mut later = budget.acquire(1).boxed();
    assert!((&mut oversized).now_or_never().is_none());
    assert!((&mut later).now_or_never().is_none());
    assert!(budget.try_acquire(1).is_none());
    assert!(budget.try_acquire(0).is_some(), "calls that need no memory never wait");

    drop(earlier);
    assert!((&mut later).now_or_never().is_none());
    assert_eq!(oversized.now_or_never().unwrap().size_bytes(), 2 * POOL_BYTES);
    assert!(later.now_or_never().is_some());
}

#[test]
fn memory_that_one_budget_gives_back_serves_the_waiters_of_another() {
    let pool = pool();
    let [requests, responses] = [Purpose::Requests, Purpose::Responses].map(|it| pool.budget(it, NO_CAP));
    let mut of_requests = exhaust(&requests);
    let _of_responses = exhaust(&responses);
    let mut waiting = responses.acquire(50 * KIB).boxed();
    assert!((&mut waiting).now_or_never().is_none());

    of_requests.shrink(KIB);
    assert!(waiting.now_or_never().is_some());
}

#[test]
fn a_waiter_that_is_cancelled_or_not_polled_blocks_nobody_and_leaks_nothing() {
    let budget = pool().budget(Purpose::Responses, 10);
    let held = budget.try_acquire(5).unwrap();
    let mut waiters = [NO_CAP, 2, 3].map(|size_bytes| budget.acquire(size_bytes).boxed());
    assert!(waiters.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
    let [cancelled, not_polled, last] = waiters;

    drop(cancelled);
    assert!(last.now_or_never().is_some());
    assert_eq!(budget.used_bytes(), 7);
    drop((not_polled, held));
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_that_hold_one_budget_while_they_wait_for_the_next_all_finish() {
    let pool = pool();
    let _never_released = exhaust(&pool.budget(Purpose::ClientState, NO_CAP));
    let before_bytes = used_bytes(&pool);
    let stages =
        [Purpose::Requests, Purpose::Batches, Purpose::Replication].map(|it| pool.budget(it, NO_CAP));

    let tasks = (0..32).map(|task| {
        let stages = stages.clone();
        tokio::spawn(async move {
            for round in 0..50 {
                let size_bytes = KIB << ((task + round) % 12);
                let mut permits = Vec::new();
                for stage in &stages {
                    drop(stage.acquire(size_bytes).now_or_never()); // a wait that is cancelled
                    permits.push(stage.acquire(size_bytes).await);
                    yield_now().await;
                }
            }
        })
    });
    let ended = timeout(LONG, join_all(tasks)).await.expect("there is no deadlock");
    assert!(ended.iter().all(Result::is_ok));
    assert_eq!(used_bytes(&pool), before_bytes);
}

/// Numbered entries of 1 KiB.
#[derive(Default)]
struct Numbers(VecDeque<usize>);

impl CacheEntries for Numbers {
    type Evicted = usize;

    fn count(&self) -> usize {
        self.0.len()
    }

    fn size_bytes(&self) -> usize {
        self.0.len() * KIB
    }

    fn pop_oldest(&mut self) -> Option<usize> {
        self.0.pop_front()
    }
}

#[test]
fn a_cache_loses_its_oldest_entries_before_a_request_waits_and_grows_again_afterwards() {
    let pool = pool();
    let cache = pool.cache::<Numbers>(NO_CAP);
    let budget = pool.budget(Purpose::Responses, NO_CAP);
    let without_cache_bytes = exhaust(&budget).size_bytes();
    cache.update(|numbers| numbers.0.extend(0..1_000));
    let full_count = cache.read(Numbers::count);

    let permit = exhaust(&budget);
    assert_eq!(permit.size_bytes(), without_cache_bytes);
    assert_eq!(used_bytes(&pool), POOL_BYTES);
    assert!(cache.read(|numbers| numbers.count() < full_count && numbers.0.back() == Some(&999)));

    drop(permit);
    cache.update(|numbers| numbers.0.extend(0..1_000));
    assert_eq!(cache.read(Numbers::count), full_count);
}

#[test]
fn a_buffer_is_counted_while_a_slice_lives_and_is_then_reused_empty() {
    let pool = MemoryPool::default();
    let buffers = pool.buffers(128 * KIB);
    let [first, second] = [1, 2].map(|byte| {
        let mut buffer = buffers.take(60 * KIB).unwrap();
        buffer.bytes_mut().resize(60 * KIB, byte);
        buffer.freeze().slice(..1)
    });
    buffers.free_spare();
    assert_eq!(used_bytes(&pool), 128 * KIB);
    assert!(buffers.take(16 * KIB).is_none());

    drop(first);
    let mut reused = buffers.take(50 * KIB).unwrap();
    assert_eq!((reused.bytes_mut().len(), reused.bytes_mut().capacity()), (0, 64 * KIB));
    reused.bytes_mut().push(3);
    assert_eq!(second[..], [2]);

    drop(reused);
    let smaller = buffers.take(16 * KIB).expect("the spare buffer makes room");
    assert_eq!(used_bytes(&pool), 80 * KIB);

    drop((second, smaller));
    buffers.free_spare();
    assert_eq!(used_bytes(&pool), 0);
}

#[test]
fn buffers_take_no_more_than_their_reserve() {
    let pool = MemoryPool::new(MemoryLimit::new(256 << 20));
    let buffers = pool.buffers(NO_CAP);
    let taken = Vec::from_iter((0..10).filter_map(|_| buffers.take(1_024 * KIB)));
    assert_eq!(taken.len(), 3);
}

#[test]
fn the_parts_of_a_cache_divide_what_the_budgets_leave() {
    let pool = pool();
    let mut parts = pool.cache_parts(NO_CAP, 2);
    let budget = pool.budget(Purpose::Responses, NO_CAP);
    let mut fill = || {
        for part in &mut parts {
            part.fit(|bytes_max| bytes_max);
        }
        pool.usage()["caches"]
    };
    let full_bytes = fill();

    let permit = exhaust(&budget);
    assert_eq!(fill() + permit.size_bytes(), POOL_BYTES);
    drop(permit);
    assert_eq!(fill(), full_bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_larger_than_the_whole_pool_are_stored_in_order_while_it_is_overdrawn() {
    let broker = start_with(&|options| options.limits.memory = MemoryLimit::new(64 * KIB)).await;
    let _held = broker.memory().budget(Purpose::ClientState, NO_CAP).acquire(64 * KIB).await;
    create(&broker, "orders", 1).await;

    let values = Vec::from_iter((0..8).map(|number| number.to_string().repeat(32 * KIB)));
    let mut queued = Vec::new();
    for value in &values {
        let produce = request(partition("orders", 0), batch([value.as_str()]));
        queued.push(client(&broker).produce(produce, WhenFull::Wait).await.expect("it gets its turn"));
    }
    for batch in queued {
        batch.outcome().await.expect("it is appended");
    }

    assert!(read_all(&broker, "orders", 0, 0).await.iter().map(|(_, value)| value).eq(&values));
    assert_eq!(metric(&broker, "mq_memory_pool_bytes"), 24_576.0);
    assert_eq!(metric(&broker, "mq_memory_pool_used_bytes{use=\"client_state\"}"), 65_536.0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_limit_refuses_new_batches_that_expand_too_much_and_still_decodes_stored_ones() {
    let value = "x".repeat(2_048 * KIB);
    let expanding = |topic| request(partition(topic, 0), compressed([value.as_str()], Compression::Zstd));
    let broker = start_with(&|_| {}).await;
    create(&broker, "orders", 1).await;
    unary(&client(&broker), expanding("orders")).await.expect("memory is ample");

    let limit = MemoryLimit::new(32 * 1_536 * KIB);
    let broker = broker.stop().await.with(&|options| options.limits.memory = limit).start().await;
    let refusal = unary(&client(&broker), expanding("orders")).await.unwrap_err().to_string();
    assert!(refusal.contains("limits.decompressed_bytes_max is 1572864"), "{refusal}");

    // A search by time decompresses the batch.
    let found = client(&broker).find_timestamp(&resolved(&broker, "orders", 0), 1).await.unwrap();
    assert_eq!(found.map(|record| record.offset.0), Some(0));

    let copier = client(&broker).waiving_default_size_limit();
    create_with(&broker, "dead", 1, &[("max.message.bytes", "100000")]).await.unwrap();
    unary(&copier, expanding("dead")).await.expect("the record can still become a dead letter");

    create_with(&broker, "large", 1, &[("max.message.bytes", "3000000")]).await.unwrap();
    unary(&client(&broker), expanding("large")).await.expect("the topic would take it uncompressed");
    broker.stop().await;
}
