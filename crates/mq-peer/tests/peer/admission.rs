//! Who is let in, and who founds a cluster.

use mq_model::image::Image;
use mq_peer::wire::Consequence::{DoNotStart, Retry, Stop};
use mq_peer::{Admission, Callers, Expulsion, Founding, Hello, Refusal, Roster, clock_skew_ms};
use mq_types::{BrokerId, DirectoryId, Level, Levels};
use std::time::Duration;

const SEEDS: [&str; 3] = ["a:1", "b:1", "c:1"];

pub(crate) fn empty(broker: u8) -> Hello {
    let (directory, seeds) = (DirectoryId([broker; 16]), SEEDS.map(str::to_owned).into());
    Hello {
        broker: BrokerId(broker.into()),
        directory,
        run: broker.into(),
        seeds,
        levels: levels(1, 2),
        ..Hello::default()
    }
}

pub(crate) fn member(broker: u8) -> Hello {
    Hello { cluster_id: "ours".to_owned(), cluster_level: Some(Level(2)), ..empty(broker) }
}

pub(crate) fn foreign(broker: u8) -> Hello {
    Hello { cluster_id: "theirs".to_owned(), ..member(broker) }
}

fn levels(oldest: u32, newest: u32) -> Levels {
    Levels { oldest: Level(oldest), newest: Level(newest) }
}

fn check(own: &Hello, roster: &Roster, other: &Hello) -> Result<(), Refusal> {
    let connected_run = (other.broker == BrokerId(3)).then_some(3);
    Admission { own, roster, image: &Image::default(), connected_run }.check(other)
}

fn decide(own: &Hello, answers: [Option<Hello>; 3]) -> Founding {
    let answers = answers.map(|answer| answer.ok_or("no answer".to_owned()));
    Founding::decide(
        own,
        &SEEDS.map(str::to_owned).into_iter().zip(answers).collect(),
        Founding::LISTEN_FIRST,
    )
}

#[test]
fn each_refusal_says_what_is_wrong_and_only_a_certain_one_stops_a_broker() {
    let no_seeds = |hello| Hello { seeds: [].into(), ..hello };
    for (own, other, consequence, begins) in [
        (member(1), foreign(2), Retry, "broker 2 belongs to the cluster theirs, not to ours"),
        (no_seeds(member(1)), empty(2), Retry, "broker 1 runs without seeds"),
        (empty(1), no_seeds(empty(2)), Retry, "the new broker 2 has the seeds [], not [a:1, b:1, c:1]"),
        (empty(1), Hello { run: 9, ..empty(1) }, DoNotStart, "another process runs as broker 1"),
        (member(1), Hello { run: 9, ..member(3) }, DoNotStart, "another process runs as broker 3"),
        (member(1), Hello { levels: levels(1, 1), ..empty(2) }, Stop, "broker 2 supports level 1, and"),
        (member(1), Hello { levels: levels(3, 4), ..member(2) }, Retry, "broker 2 supports levels 3 to 4"),
    ] {
        let refusal = check(&own, &Roster::default(), &other).expect_err(begins).encode();
        assert!(refusal.message.starts_with(begins) && refusal.consequence() == consequence, "{refusal:?}");
    }
    let impostor = Hello { run: 9, ..empty(1) };
    for (own, other) in [
        (member(1), member(1)),
        (member(1), no_seeds(member(3))),
        (member(1), empty(2)),
        (impostor, member(1)),
    ] {
        assert_eq!(check(&own, &Roster::default(), &other), Ok(()));
    }
}

#[test]
fn only_another_process_that_starts_below_an_announced_age_is_an_old_copy() {
    let started = |run, age_at_start| Hello { run, age_at_start, ..member(2) };
    let mut roster = Roster::default();
    roster.note(&started(10, 5), 7);
    roster.note(&started(11, 7), 7); // a copy that has not announced anything new does not displace the original
    let mut roster = Roster::decode(&roster.encode().into()).expect("it is sound");
    let wiped = Hello { directory: DirectoryId([9; 16]), ..started(13, 0) };
    let checked = [&started(10, 5), &started(12, 7), &wiped, &started(12, 6)]
        .map(|peer| check(&member(1), &roster, peer));
    assert_eq!(checked, [Ok(()), Ok(()), Ok(()), Err(Refusal::OldCopyWithoutMajority(BrokerId(2)))]);
    roster.note(&wiped, 1);
    assert!(roster.is_old_copy(&Hello { run: 14, ..wiped }), "the age of a new directory counts from 0");
}

#[test]
fn whatever_the_seeds_answer_only_the_lowest_founds_and_only_if_all_are_empty() {
    let states = |broker| [None, Some(empty(broker)), Some(member(broker))];
    for (own, case) in (1..=4).flat_map(|own| (0..27).map(move |case| (own, case))) {
        let answers = [(4, case % 3), (2, case / 3 % 3), (3, case / 9)]
            .map(|(broker, state)| states(broker)[state].clone());
        let has_member = answers.iter().flatten().any(Hello::has_cluster);
        let founds = own == 2 && !has_member && answers.iter().all(Option::is_some);
        let decided = decide(&empty(own), answers);
        assert_eq!(decided == Founding::Found(Level(2)), founds, "broker {own}, case {case}");
        assert_eq!(decided == Founding::Join("ours".to_owned()), has_member, "broker {own}, case {case}");
    }
}

#[test]
fn a_broker_that_waits_says_for_whom() {
    for (second, third, why) in [
        (empty(2), None, "not every seed has agreed (c:1: no answer)"),
        (empty(2), Some(Hello { run: 9, ..empty(2) }), "two seeds answer as broker 2"),
        (member(2), Some(foreign(3)), "the seeds belong to two clusters, ours and theirs"),
        (empty(2), Some(Hello { levels: levels(3, 3), ..empty(3) }), "the seeds have no level in common"),
    ] {
        let decided = decide(&empty(1), [Some(empty(1)), Some(second), third]);
        assert!(matches!(&decided, Founding::Wait(said) if said.starts_with(why)), "{decided:?}");
    }
}

#[test]
fn a_recovered_broker_cannot_expel_a_broker_of_a_cluster_that_works() {
    let mut roster = Roster::default();
    roster.give_up_cluster("ours");
    let expulsion = |own: &Hello| {
        let refusal = check(&foreign(3), &roster, own).expect_err("its cluster was given up");
        Expulsion::of(own, &foreign(3), &refusal.encode())
    };
    assert_eq!(expulsion(&member(1)), Some(Expulsion::UnlessClusterWorks));
    assert_eq!(expulsion(&Hello { contacts: [(BrokerId(2), "b:1".to_owned())].into(), ..member(1) }), None);
    let removed = Refusal::Removed(BrokerId(1)).encode();
    for own in [member(1), empty(1)] {
        assert_eq!(Expulsion::of(&own, &member(3), &removed), Some(Expulsion::Certain));
    }
}

#[test]
fn the_refusal_of_an_old_copy_names_the_command_that_brings_copies_back() {
    let (with, without) = (Refusal::OldCopy(BrokerId(2)), Refusal::OldCopyWithoutMajority(BrokerId(2)));
    for refusal in [with.encode(), without.encode()] {
        assert!(refusal.message.contains("`mqd recover`") && refusal.consequence() == Stop, "{refusal:?}");
    }
    assert!(with.to_string().contains("move the copy away"));
    assert!(without.to_string().contains("keep the directory") && !without.to_string().contains("away"));
}

#[test]
fn empty_seeds_listen_first_and_found_nothing_while_a_member_calls_them() {
    let decide = |third: Hello, caller: Option<Result<Hello, String>>, listened| {
        let seeds = SEEDS.map(str::to_owned).into_iter().zip([empty(1), empty(2), third].map(Ok));
        let answers = seeds.chain(caller.map(|answer| ("d:1".to_owned(), answer)));
        Founding::decide(&empty(1), &answers.collect(), listened)
    };
    let (enough, join) = (Founding::LISTEN_FIRST, Founding::Join("ours".to_owned()));
    assert!(matches!(decide(empty(3), None, enough / 2), Founding::Wait(_)));
    assert_eq!(decide(empty(3), Some(Ok(member(4))), enough), join);
    assert_eq!(decide(member(3), Some(Ok(foreign(4))), Duration::ZERO), join);
    assert_eq!(decide(empty(3), Some(Ok(empty(4))), enough), Founding::Found(Level(2)));
    let unreachable = decide(empty(3), Some(Err("no answer".to_owned())), enough);
    assert!(
        matches!(&unreachable, Founding::Wait(why) if why.ends_with("(d:1: no answer)")),
        "{unreachable:?}"
    );
    let single = Hello { seeds: [].into(), ..empty(1) };
    assert_eq!(Founding::decide(&single, &[].into(), Duration::ZERO), Founding::Found(Level(2)));
}

#[test]
fn only_a_member_that_shares_a_seed_counts_as_a_caller_and_only_for_a_while() {
    let at = |endpoint: &str, hello| Hello { endpoint: endpoint.to_owned(), ..hello };
    let stranger = Hello { seeds: ["x:1".to_owned()].into(), ..foreign(6) };
    let mut callers = Callers::default();
    for caller in [at("d:1", member(4)), at("e:1", empty(5)), at("f:1", stranger)] {
        callers.note(&empty(1), &caller, None, Duration::from_secs(5));
    }
    assert_eq!(Vec::from_iter(callers.endpoints(Duration::from_secs(15))), ["d:1"]);
    assert_eq!(callers.endpoints(Duration::from_secs(16)).count(), 0);
}

#[test]
fn a_new_cluster_has_the_newest_level_that_all_seeds_support() {
    let old = Hello { levels: levels(1, 1), ..empty(3) };
    assert_eq!(decide(&empty(1), [empty(1), empty(2), old].map(Some)), Founding::Found(Level(1)));
}

#[test]
fn a_hello_arrives_whole_unless_it_could_forge_lines_of_the_log() {
    let (contacts, controller_replica) =
        ([(BrokerId(2), "b:1".to_owned())].into(), Some(mq_types::ReplicaId(6)));
    let hello =
        Hello { endpoint: "a:1".to_owned(), age_at_start: 5, controller_replica, contacts, ..member(7) };
    let hello = Hello { has_had_majority: true, key: Some([7; 32]), ..hello };
    assert_eq!(Hello::decode(Some(hello.clone().encode())), Ok(hello));
    for bad in [
        Hello { endpoint: "a\nb".to_owned(), ..empty(1) },
        Hello { cluster_id: "c".repeat(256), ..empty(1) },
        empty(0),
    ] {
        assert!(Hello::decode(Some(bad.encode())).is_err());
    }
}

#[test]
fn a_clock_is_skewed_only_if_a_majority_differs_from_it_by_over_a_minute() {
    assert_eq!(clock_skew_ms(&[60_001, 90_000], 3), Some(60_001));
    assert_eq!(clock_skew_ms(&[-90_000, 0, -70_000, -80_000], 5), Some(-70_000));
    for ahead_ms in [&[60_000, 90_000][..], &[90_000], &[-90_000, 90_000], &[]] {
        assert_eq!(clock_skew_ms(ahead_ms, 3), None, "{ahead_ms:?}");
    }
}
