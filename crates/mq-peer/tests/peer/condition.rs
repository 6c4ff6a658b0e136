//! When a broker gives up its leaderships and its clients, and when it must not.

use mq_peer::Contact::{Answering, Ended, OutOfReach};
use mq_peer::wire::Vitals;
use mq_peer::{Condition, Contact, Contacts, Fault, LOOK_INTERVAL_MS, Monitor};
use mq_types::BrokerId;

const SOUND: Condition = Condition { fault: None, is_withdrawn: false };

fn unfit(fault: Fault) -> Condition {
    Condition { fault: Some(fault), is_withdrawn: false }
}

fn withdrawn(fault: Fault) -> Condition {
    Condition { fault: Some(fault), is_withdrawn: true }
}

fn delayed(ms: u32) -> Contact {
    Answering(Some(Vitals { median_delay_ms: ms, longest_delay_ms: ms, ..Vitals::default() }))
}

fn fast() -> [Contact; 2] {
    [delayed(0), delayed(0)]
}

/// The peers of broker 1.
fn contacts(peers: &[Contact]) -> Contacts {
    (2..).map(BrokerId).zip(peers.iter().cloned()).collect()
}

fn pass_with(
    monitor: &mut Monitor,
    ms: u32,
    delay_ms: u32,
    peers: &[Contact],
    has_working_partition: bool,
) -> Condition {
    (0..ms / LOOK_INTERVAL_MS)
        .fold(SOUND, |_, _| monitor.look(delay_ms, &contacts(peers), || has_working_partition))
}

fn pass(monitor: &mut Monitor, ms: u32, delay_ms: u32, peers: &[Contact]) -> Condition {
    pass_with(monitor, ms, delay_ms, peers, false)
}

#[test]
fn a_broker_has_a_fault_only_if_others_can_do_better() {
    let bridge = |is_withdrawn| {
        Answering(Some(Vitals { serving_peers: vec![1, 2], is_withdrawn, ..Vitals::default() }))
    };
    for (what, delay_ms, peers, expected) in [
        ("all is well", 100, fast().to_vec(), SOUND),
        ("cut off", 0, vec![OutOfReach; 2], withdrawn(Fault::CutOff)),
        (
            "two of five are cut off",
            0,
            vec![delayed(0), OutOfReach, OutOfReach, OutOfReach],
            withdrawn(Fault::CutOff),
        ),
        ("the other three of five", 0, vec![delayed(0), delayed(0), OutOfReach, OutOfReach], SOUND),
        ("a peer is cut off", 0, vec![OutOfReach, delayed(0)], SOUND),
        ("no majority runs elsewhere", 0, vec![Ended, OutOfReach], SOUND),
        ("one of two", 0, vec![OutOfReach], SOUND),
        ("a broken link", 0, vec![OutOfReach, bridge(false)], unfit(Fault::BrokenLink(BrokerId(2)))),
        ("the third cannot take over", 0, vec![OutOfReach, bridge(true)], SOUND),
        ("slow", 400, fast().to_vec(), unfit(Fault::SlowDisk)),
        ("all are slow", 400, vec![delayed(200); 2], SOUND),
        ("hung", 4_000, fast().to_vec(), withdrawn(Fault::HungDisk)),
        ("all hang", 4_000, vec![delayed(2_000); 2], SOUND),
        ("hung, and needed for a majority", 4_000, vec![delayed(0), Ended], SOUND),
        ("hung beside older versions", 4_000, vec![Answering(None); 2], SOUND),
        ("a single broker hangs", 60_000, vec![], SOUND),
    ] {
        assert_eq!(pass(&mut Monitor::default(), 10_000, delay_ms, &peers), expected, "{what}");
    }
}

#[test]
fn a_broker_that_is_cut_off_lets_clients_back_in_only_for_a_partition_that_has_its_majority_there() {
    let alone = vec![OutOfReach; 2];
    let two_of_five = vec![delayed(0), OutOfReach, OutOfReach, OutOfReach];
    for (peers, has_working_partition, expected) in [
        (&alone, false, [false, true, true]),
        (&alone, true, [false, true, false]),
        (&two_of_five, false, [false, true, true]),
        (&two_of_five, true, [false, true, false]),
    ] {
        let mut monitor = Monitor::default();
        let conditions =
            [1_250, 250, 6_000].map(|ms| pass_with(&mut monitor, ms, 0, peers, has_working_partition));
        assert_eq!(conditions.map(|it| it.is_withdrawn), expected, "{peers:?}, {has_working_partition}");
        assert_eq!(pass(&mut monitor, 250, 0, &fast()), SOUND);
    }
}

/// The transfers then take several slow syncs, and clients must have failed over within 10 s.
#[test]
fn a_disk_that_takes_600_ms_for_each_sync_is_noticed_within_six_seconds() {
    let mut monitor = Monitor::default();
    let looks_ms = (1..=6_000 / LOOK_INTERVAL_MS).map(|look| look * LOOK_INTERVAL_MS);
    let condition = looks_ms.fold(SOUND, |_, ms| pass(&mut monitor, LOOK_INTERVAL_MS, ms % 600, &fast()));
    assert_eq!(condition, unfit(Fault::SlowDisk));
}

#[test]
fn a_short_stall_is_no_fault_and_the_peers_hear_of_it() {
    let mut monitor = Monitor::default();
    assert_eq!(pass(&mut monitor, 3_000, 3_000, &fast()), SOUND);
    assert_eq!(pass(&mut monitor, 3_000, 0, &fast()), SOUND);
    let expected = Vitals { longest_delay_ms: 3_000, serving_peers: vec![3], ..Vitals::default() };
    assert_eq!(monitor.vitals(&contacts(&[Ended, delayed(0)])), expected);
}

#[test]
fn a_hung_broker_stays_withdrawn_without_its_peers_and_between_two_long_writes() {
    let mut monitor = Monitor::default();
    pass(&mut monitor, 250, 4_000, &fast());
    assert_eq!(pass(&mut monitor, 60_000, 9_000, &[OutOfReach, delayed(0)]), withdrawn(Fault::HungDisk));
    assert_eq!(pass(&mut monitor, 4_000, 0, &fast()), withdrawn(Fault::HungDisk));
    assert!(!pass(&mut monitor, 1_000, 0, &fast()).is_withdrawn);
    assert_eq!(pass(&mut monitor, 30_000, 0, &fast()), SOUND);
}

#[test]
fn each_outage_doubles_the_time_without_leadership_until_ten_minutes_have_had_none() {
    let mut monitor = Monitor::default();
    let probation_s = |monitor: &mut Monitor| {
        pass(monitor, 1_000, 0, &[OutOfReach, OutOfReach]);
        (1..1_000).find(|_| pass(monitor, 1_000, 0, &fast()) == SOUND).expect("it ends")
    };
    assert_eq!([(); 8].map(|()| probation_s(&mut monitor)), [1, 15, 30, 60, 120, 240, 300, 300]);
    pass(&mut monitor, 300_000, 0, &fast());
    assert_eq!(probation_s(&mut monitor), 1);
}
