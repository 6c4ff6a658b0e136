//! What an operator reads before agreeing to a repair that loses records.

use std::path::Path;

use mq_log::repair::{Cut, LossReport, Plan, RepairAction, ReplicaPlan, StatePlan, StateVerdict};
use mq_types::{
    Index, Offset, Position, QuorumId, ReplicaId, Term,
    persist::{LostReason, ReplicaHealth},
};

use super::{Names, describe_plan, question};

/// A cut after index 5 and before offset 40, of a log that went on to this index and this offset.
fn cut(last_index: u64, end_offset: u64, synced: u64) -> Cut {
    let (last_index, end_offset, synced) = (Index(last_index), Offset(end_offset), Index(synced));
    Cut {
        file: "a.seg".into(),
        position: Position(800),
        last_index: Index(5),
        next_offset: Offset(40),
        loss: LossReport { last_index, end_offset, commit: synced, synced, term: Term(2) },
        drops_snapshot: false,
        quarantined_files: vec![],
    }
}

fn cutting(cuts: impl IntoIterator<Item = Cut>) -> Plan {
    let replica = |cut| ReplicaPlan {
        quorum: QuorumId(1024),
        replica: ReplicaId(7),
        health: ReplicaHealth::Lost(LostReason::CorruptEnd),
        missing_files: Vec::new(),
        action: RepairAction::Cut(cut),
    };
    Plan { state: None, journals: Vec::new(), replicas: cuts.into_iter().map(replica).collect() }
}

fn recovering_the_state(plan: Plan) -> Plan {
    let verdicts = vec![(QuorumId(1024), ReplicaId(7), StateVerdict::Current)];
    Plan { state: Some(StatePlan { files: vec![["1.a".into(), "1.b".into()]], verdicts }), ..plan }
}

#[test]
fn the_question_adds_up_what_is_lost() {
    for (plan, expected) in [
        (
            cutting([cut(8, 50, 7), cut(6, 42, 5)]),
            "In d: cut 2 logs and lose at least 12 records (4 entries) permanently?",
        ),
        (recovering_the_state(cutting([])), "In d: continue with the recovered state?"),
        (
            recovering_the_state(cutting([cut(6, 41, 5)])),
            "In d: continue with the recovered state, and cut 1 log and lose at least 1 record (1 entry) permanently?",
        ),
    ] {
        assert_eq!(question(Path::new("d"), &plan), expected);
    }
}

#[test]
fn a_cut_is_described_with_what_is_lost_and_what_is_kept() {
    let head = "quorum 1024, replica 7: lost: entries that were on the disk are missing or corrupt\n  cut: d/a.seg \
                cannot be trusted from byte 800 on; index 5 stays the last one, and the next record gets offset 40";
    for (cut, lost) in [
        (cut(8, 50, 7), "3 entries (6 to 8), offsets 40 to 49 (10 records); 2 of them had been acknowledged"),
        (
            cut(6, 40, 5),
            "1 entry (6 to 6), no known offsets; it is not known whether any of them was acknowledged",
        ),
        (
            Cut { drops_snapshot: true, quarantined_files: vec!["b.seg".into()], ..cut(5, 40, 5) },
            "unknown; any entries that were acknowledged after that have left no trace\
             \n  lost: the snapshot, which is corrupt or belongs to a lost entry\n  kept: 1 \
             file that the log no longer lists, in d/quarantine/1024-7",
        ),
    ] {
        let advice = "\n  before the repair, save any intact records after the cut: `mqctl log dump d --quorum 1024 \
                      --records --from-offset 40`";
        let described = describe_plan(Path::new("d"), &cutting([cut]), &Names::new());
        let (before, after) = described.split_once(advice).expect("it says how to save records");
        assert_eq!(format!("{before}{after}"), format!("{head}\n  lost: {lost}"));
    }
}

#[test]
fn a_recovered_state_is_described_with_what_becomes_of_each_replica() {
    assert_eq!(
        describe_plan(Path::new("d"), &recovering_the_state(cutting([])), &Names::new()),
        "state: d/1.a and d/1.b are corrupt at the same place; what can be read is written to new files, and the old \
         ones are moved to d/quarantine\nquorum 1024, replica 7: stays in use: its newest state is known"
    );
}
