//! Tests of the packed table of keys.

use super::*;
use mq_model::groups::TopicPartition;
use mq_model::groups::keys::{Plan, PlannedBatch, Route};

fn key(number: u64) -> KeyId {
    KeyId { high: number.wrapping_mul(0x2545_f491_4f6c_dd1d), low: number }
}

/// The call that is completed at `number` ms, and stored at that offset. Its shape is in use for half a second.
fn call(number: u64) -> KeyedCall {
    let batch = PlannedBatch {
        route: 0,
        partition: (number % 7) as u32,
        record_count: (number / 500) as u32,
        base_offset: Some(number),
    };
    let route = Route { keyless: TopicPartition::default(), partition_count: 7 };
    KeyedCall {
        key: key(number),
        digest: !number,
        user: format!("user-{}", number % 3),
        plan: Plan { routes: vec![route], batches: vec![batch] },
        is_complete: true,
        ..KeyedCall::default()
    }
}

fn assert_has_exactly(table: &PackedTable, numbers: std::ops::Range<u64>) {
    assert_eq!(table.len() as u64, numbers.end - numbers.start);
    for number in numbers.start.saturating_sub(300)..numbers.end + 300 {
        let found = table.get(key(number)).map(|found| KeyedCall { claimed_at_ms: 0, ..found });
        assert_eq!(found, numbers.contains(&number).then(|| call(number)), "{number} in {numbers:?}");
    }
}

#[test]
fn keys_are_found_until_they_expire_and_free_what_they_were_charged() {
    let (mut table, mut held_bytes, mut end) = (PackedTable::default(), 0, 0);
    for (added_count, before_ms) in [(1, 0), (2_999, 1_000), (3_000, 3_100), (500, 6_400), (0, 6_500)] {
        for number in end..end + added_count {
            held_bytes += table.add(&call(number), number, number).unwrap();
        }
        end += added_count;
        table.expire(before_ms, |_, bytes| held_bytes -= bytes);
        assert_has_exactly(&table, before_ms..end);
    }
    assert_eq!((held_bytes, table.oldest_ms()), (0, None));
}

#[test]
fn a_snapshot_restores_the_keys_their_charges_and_their_times() {
    let (mut table, mut held_bytes) = (PackedTable::default(), 0);
    for number in 0..4_000 {
        held_bytes += table.add(&call(number), number, number).unwrap();
        table.expire(number.saturating_sub(1_999), |_, bytes| held_bytes -= bytes);
    }

    let (mut loaded, mut loaded_bytes) = (PackedTable::default(), 0);
    loaded.load(&table.save().unwrap(), |_, bytes| loaded_bytes += bytes);
    assert_eq!((loaded.save(), loaded_bytes), (table.save(), held_bytes));
    assert_has_exactly(&loaded, 2_000..4_000);
    loaded.expire(3_000, |_, _| {});
    assert_has_exactly(&loaded, 3_000..4_000);
}

#[test]
fn a_call_that_does_not_fit_is_left_to_the_general_table() {
    let mut table = PackedTable::default();
    let mut wide = call(1);
    wide.plan.batches.push(wide.plan.batches[0]);
    assert_eq!([table.add(&wide, 1, 1), table.add(&call(1), 1 << 44, 1)], [None, None]);

    table.add(&call(1), (1 << 44) - 1, 1).unwrap();
    assert_eq!(table.get(key(1)).unwrap().plan.batches[0].base_offset, Some((1 << 44) - 1));
}

#[test]
fn a_malformed_snapshot_gives_a_valid_table() {
    let runs = vec![KeyRun { completed_at_ms: 1, count: u64::MAX }];
    let saved = PackedKeys { shapes: vec![KeyedCall::default()], runs, entries: [[0; 32], [1; 32]].concat() };
    let mut table = PackedTable::default();
    table.load(&saved, |_, _| panic!("no entry has a valid shape"));
    assert_eq!((table.len(), table.get(KeyId::default())), (0, None));
}
