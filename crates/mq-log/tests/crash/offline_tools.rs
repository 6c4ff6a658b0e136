//! The reports of the offline tools after a crash, which by itself never loses anything.

use crate::fixture::*;
use crate::scenario::{run_appends_until, run_journal_until, run_until, run_whole};
use mq_log::disk::Crash;
use mq_log::inspect::{Item, inspect};
use mq_log::{Disk, MemDisk, repair};
use mq_types::persist::{ProducerReplay, RecoveredReplica};
use std::path::Path;

fn check(disk: &MemDisk, context: &str) {
    let operations = disk.operations();
    let mut refuse_findings = |item| assert!(!matches!(item, Item::Finding(_)), "{context}: {item:?}");
    inspect(disk, Path::new(""), &mut refuse_findings).expect("it can be listed");
    let previewed = repair::preview(disk, |_| true).expect("it can be read");
    assert_eq!(disk.operations(), operations, "{context}: the tools have written");

    // After a torn write, recovery begins a new segment.
    let comparable = |replicas: Vec<RecoveredReplica>| {
        let bare =
            |it| RecoveredReplica { producer_replay: ProducerReplay::default(), segments: Vec::new(), ..it };
        Vec::from_iter(replicas.into_iter().map(bare))
    };
    let recovered = open(disk, small_options(1, 200)).remove(0).recovered;
    assert_eq!(comparable(previewed), comparable(recovered), "{context}");
}

#[test]
fn after_any_crash_an_inspection_finds_nothing_and_a_preview_agrees_with_recovery() {
    let shards = [1, 2, 1];
    let whole = (0..run_whole(shards).0.operations()).map(|operation| run_until(operation, shards));
    let stops = whole.chain((0..).map_while(run_appends_until)).chain((0..).map_while(run_journal_until));

    for (stop, (disk, _)) in (0..).zip(stops) {
        let power_cuts = (0..4).map(|seed| Crash::Machine { seed: stop * 4 + seed });
        for crash in power_cuts.chain([Crash::Process]) {
            let disk = disk.fork().crash(crash);
            if disk.list(Path::new("quorums")).is_ok() {
                check(&disk, &format!("stop {stop}, {crash:?}"));
            }
        }
    }
}
