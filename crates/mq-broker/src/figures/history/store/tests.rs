//! Gaps, coarse steps, a full store, and its file.

use super::*;
use crate::figures::history::file;

/// The last fine step of a coarse one.
const START: u64 = 1_000 * FINE_PER_COARSE;

fn key(metric: Metric, topic: u128) -> Key {
    Key { topic: Some(TopicId(topic.to_be_bytes())), ..Key::of_broker(metric) }
}

fn fine(store: &Store, key: &Key, steps: Range<u64>) -> String {
    format!(
        "{:?}",
        Vec::from_iter(store.read(Some(key), Resolution::Fine, START + steps.start..START + steps.end))
    )
}

#[test]
fn no_traffic_is_0_and_no_sample_is_a_gap() {
    let (mut store, rate, gauge) = (Store::default(), key(Metric::BytesIn, 1), key(Metric::ReadyRecords, 1));
    store.add(START + 1, &Sample::new());
    store.add(START + 2, &[(rate.clone(), 7.0), (gauge.clone(), 3.0)].into());
    store.add(START + 4, &Sample::new());
    assert_eq!(fine(&store, &rate, 0..6), "[NaN, 0.0, 7.0, NaN, 0.0, NaN]");
    assert_eq!(fine(&store, &gauge, 0..6), "[NaN, NaN, 3.0, NaN, NaN, NaN]");
    store.add(START + STEP_COUNT + 3, &Sample::new());
    assert_eq!(fine(&store, &rate, STEP_COUNT + 2..STEP_COUNT + 4), "[NaN, 0.0]", "the ring has come round");
    assert_eq!(fine(&store, &rate, 2..5), "[NaN, NaN, 0.0]");
}

#[test]
fn the_series_of_a_purged_topic_are_dropped() {
    let kept = [key(Metric::BytesIn, 1), Key::of_broker(Metric::BytesIn)];
    let purged = [key(Metric::BytesIn, 2), key(Metric::ReadyRecords, 2)];
    let mut store = Store::default();
    store.add(START, &kept.iter().chain(&purged).map(|key| (key.clone(), 1.0)).collect());

    store.retain_topics(|topic| Some(topic) == kept[0].topic);
    assert!(kept.iter().all(|key| store.series.contains_key(key)));
    assert_eq!(store.series.len(), kept.len());
}

#[test]
fn the_series_of_a_deleted_group_are_dropped_and_those_of_a_queue_with_its_name_stay() {
    let lag_of = |group: &str| Key { group: group.to_owned(), ..Key::of_broker(Metric::LagRecords) };
    let kept =
        [lag_of("live"), lag_of(""), Key { group: "deleted".to_owned(), ..key(Metric::ReadyRecords, 1) }];
    let mut store = Store::default();
    store.add(START, &kept.iter().chain([&lag_of("deleted")]).map(|key| (key.clone(), 1.0)).collect());

    store.retain_groups(|group| group == "live");
    assert!(kept.iter().all(|key| store.series.contains_key(key)));
    assert_eq!(store.series.len(), kept.len());
}

#[test]
fn a_coarse_step_has_the_mean_rate_the_worst_latency_and_the_last_count() {
    let (mut store, keys) =
        (Store::default(), [Metric::BytesIn, Metric::CommitSeconds, Metric::DeadRecords].map(Key::of_broker));
    for (step, value) in [(0, 99.0), (1, 1.0), (2, 6.0), (24, 2.0), (25, 99.0)] {
        store.add(START + step, &keys.clone().map(|key| (key, value)).into());
    }
    assert_eq!(
        keys.map(|key| store.read(Some(&key), Resolution::Coarse, 1_001..1_002).sum::<f32>()),
        [3.0, 6.0, 2.0]
    );
}

#[test]
fn a_full_store_gives_up_idle_series_and_never_shows_their_traffic_as_0() {
    let busy = |topics: Range<u128>| topics.map(|topic| (key(Metric::BytesIn, topic), 1.0)).collect();
    let (mut store, full) = (Store::default(), SERIES_MAX as u128);
    store.add(START, &busy(0..full));
    store.add(START + 1, &busy(1..full + 1));
    store.add(START + 2, &Sample::new());
    assert_eq!(fine(&store, &key(Metric::BytesIn, full), 0..3), "[0.0, NaN, 0.0]");
    store.add(START + 20, &busy(full..full + 1));
    assert_eq!(fine(&store, &key(Metric::BytesIn, full), 20..21), "[1.0]");
    assert_eq!([0, 1].map(|topic| fine(&store, &key(Metric::BytesIn, topic), 0..1)), ["[NaN]", "[1.0]"]);
    assert_eq!(store.series.len(), SERIES_MAX);
}

#[test]
fn a_small_memory_limit_keeps_only_the_most_recently_active_series() {
    let busy = |topics: Range<u128>| topics.map(|topic| (key(Metric::BytesIn, topic), 1.0)).collect();
    let mut store = Store::default();
    store.add(START, &busy(0..3));
    store.add(START + 1, &busy(1..3));
    store.fit(MemoryLimit::new(2 * shares::BYTES_PER_HISTORY_SERIES));
    store.add(START + 2, &busy(0..9));
    assert_eq!(store.series.len(), 2);
    assert_eq!([0, 1].map(|topic| fine(&store, &key(Metric::BytesIn, topic), 0..1)), ["[NaN]", "[1.0]"]);
}

#[test]
fn sampling_goes_on_after_the_clock_was_set_back() {
    let (mut store, rate) = (Store::default(), key(Metric::BytesIn, 1));
    store.add(2 * START, &[(rate.clone(), 1.0)].into());
    store.add(START, &[(rate.clone(), 2.0)].into());
    assert_eq!(fine(&store, &rate, 0..1), "[2.0]");
}

#[test]
fn the_file_keeps_the_samples_and_a_damaged_one_is_ignored() {
    let (mut store, rate, directory) =
        (Store::default(), key(Metric::BytesIn, 1), tempfile::tempdir().unwrap());
    store.add(START, &[(rate.clone(), 7.0)].into());
    let whole = file::encode(&store);
    let mut flipped = whole.clone();
    flipped[100] ^= 1;
    for (bytes, expected) in
        [(&whole[..], "[7.0]"), (&flipped, "[NaN]"), (&whole[..100], "[NaN]"), (&[], "[NaN]")]
    {
        file::write(directory.path(), bytes).unwrap();
        assert_eq!(fine(&file::read(directory.path()), &rate, 0..1), expected);
    }
}
