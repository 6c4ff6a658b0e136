//! The bytes of entries, snapshots and forwarded requests.
//!
//! If `formats.txt` changes in more than times and revisions, the format needs a new version and a reader for the old.

use super::classic::{delete_offsets, enter, sync};
use super::offsets::{delete, history, undo};
use super::*;
use bytes::Bytes;
use mq_engine::{Engine, OpenError};
use mq_types::Body;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A group with a seek, a static member, a revoked partition and an offset with metadata.
fn example(snapshot_interval_bytes: usize) -> Groups {
    let mut groups = Groups::start(1, Options { snapshot_interval_bytes, ..Options::default() });
    groups.ok(seek(&[(0, 2)], false));
    groups.ok(undo(false));
    groups = groups.with_y_waiting();
    let [instance, client_id, address, rack] = ["i", "c", "d", "r"].map(str::to_owned);
    let profile = Profile { instance, client_id, address, rack, ..Profile::default() };
    groups.send(Heartbeat {
        session: 9,
        profile,
        subscription: subscription(&[], "a", "range"),
        ..join("y")
    });
    groups.send(Heartbeat { session: 9, ..leave("y", 5) });
    groups.ok(example_commit());
    groups
}

fn example_commit() -> Request {
    let offsets = vec![PartitionOffset {
        partition: partition(1),
        offset: 7,
        leader_epoch: 3,
        metadata: "m".to_owned(),
    }];
    Request::Commit(Commit {
        group: "g".to_owned(),
        member: "x".to_owned(),
        epoch: 4,
        offsets,
        ..Commit::default()
    })
}

/// The requests, replies and entries of a classic group whose static member is replaced.
fn classic_lines() -> Vec<String> {
    let (mut groups, mut lines) = (Groups::single(), Vec::new());
    groups.ok(commit("", 0, &[(0, 7)]));
    for request in [delete_offsets(&[0]), enter("X"), sync("X", 1, &[("X", "0")]), enter("Y"), describe()] {
        lines.push(format!("request {}", hex(&request.to_bytes(""))));
        lines.push(format!("reply {}", hex(&groups.ok(request).to_bytes())));
        groups.pass(200);
    }
    for entry in &groups.cluster.brokers[0].stored(QUORUM).entries {
        if let Body::Command(bytes) = &entry.body {
            lines.push(format!("entry {}", hex(bytes)));
        }
    }
    lines
}

#[test]
fn entries_snapshots_requests_and_replies_have_these_bytes() {
    let mut lines = Vec::new();
    let mut groups = example(1 << 20);
    for request in [held("x", 2), fetch(&[1]), history(Some(9), 2), describe(), example_commit()] {
        lines.push(format!("request {}", hex(&request.to_bytes(""))));
        lines.push(format!("reply {}", hex(&groups.ok(request).to_bytes())));
    }
    super::topics::delete_a(&mut groups, true);
    groups.pass(300);
    groups.send(beat("x", 6, &[]));
    groups.pass(10_000);
    groups.ok(delete(false));
    for entry in &groups.cluster.brokers[0].stored(QUORUM).entries {
        if let Body::Command(bytes) = &entry.body {
            lines.push(format!("entry {}", hex(bytes)));
        }
    }
    let mut groups = example(1);
    for _ in 0..20 {
        groups.ok(example_commit());
    }
    lines.push(format!(
        "snapshot {}",
        hex(&groups.cluster.brokers[0].stored(QUORUM).snapshot.as_ref().unwrap().data)
    ));
    lines.extend(classic_lines());
    let found = lines.join("\n") + "\n";
    assert!(found == include_str!("formats.txt"), "the bytes are now:\n{found}");
}

#[test]
fn a_broker_does_not_start_from_a_snapshot_with_an_unknown_version_fact_or_kind_of_group() {
    let broker = Groups::single().cluster.brokers.remove(0);
    for (bytes, problem) in [
        (&b"\x08\x02"[..], "they have format version 2"),
        (b"\x08\x01\x1a\x05\x12\x03\xfa\x03\x00", "a fact about a group is missing, or of a kind"),
        (b"\x08\x01\x1a\x06\x12\x04\x0a\x02\x08\x02", "a group is missing, or of a kind"),
    ] {
        let mut recovered = broker.shards[0].disk.recover();
        recovered[1].snapshot.as_mut().unwrap().data = Bytes::from_static(bytes);
        let Err(OpenError::Groups { quorum: QUORUM, error }) = Engine::new(broker.options.clone(), recovered)
        else {
            panic!("the snapshot was read");
        };
        assert!(error.to_string().starts_with(problem), "{error}");
    }
}
