//! Which responses of a fetch stream a reader returns after seeks, errors and reconnects. Several tests repeat these,
//! because the second time may differ.

use std::time::{Duration, Instant};

use mq_client::{
    Client, Reader, ReaderOptions,
    v1::{
        Anchor, Credit, ErrorReason, FetchPartition, FetchStreamRequest, FetchStreamResponse,
        FetchedPartition, ItemError, OffsetSpec, PartitionOffsetSpec, Remove, fetch_stream_request::Action,
        offset_spec::Spec,
    },
};
use tonic::Code;

use crate::{
    messages::{at, no_leader, refusal},
    peer::{FetchCall, Peer, run},
};

async fn reader(client: &Client, partitions: Vec<PartitionOffsetSpec>) -> Reader {
    client.reader(partitions, ReaderOptions::default()).await.expect("it opens")
}

/// The partitions and offsets in a request.
fn positions(partitions: &[FetchPartition]) -> Vec<(i32, i64)> {
    let position = |partition: &FetchPartition| match partition.start.and_then(|start| start.spec) {
        Some(Spec::Offset(offset)) => {
            (partition.topic_partition.as_ref().expect("it is named").partition, offset)
        }
        other => panic!("not an offset: {other:?}"),
    };
    partitions.iter().map(position).collect()
}

async fn started(call: &mut FetchCall) -> Vec<(i32, i64)> {
    match call.next().await.action {
        Some(Action::Start(start)) => positions(&start.partitions),
        other => panic!("a stream begins with its start, not {other:?}"),
    }
}

/// The correlation id, partitions and offsets of the next request, which must be a seek.
async fn sought(call: &mut FetchCall) -> (i64, Vec<(i32, i64)>) {
    match call.next().await {
        FetchStreamRequest { action: Some(Action::Seek(seek)) } => {
            (seek.correlation_id, positions(&seek.partitions))
        }
        other => panic!("a seek comes next, not {other:?}"),
    }
}

async fn respond(call: &FetchCall, partition: i32, next_offset: i64, correlation_id: i64) {
    let topic_partition = at(partition, 0).topic_partition;
    let fetched = FetchedPartition { topic_partition, next_offset, correlation_id, ..Default::default() };
    call.respond(FetchStreamResponse { fetched: Some(fetched) }).await;
}

/// Responds with a retriable error.
async fn pause(call: &FetchCall, partition: i32, retry_after_ms: i32, correlation_id: i64) {
    let reason = ErrorReason::NoLeader.into();
    let error = Some(ItemError { reason, retriable: true, retry_after_ms, ..Default::default() });
    let topic_partition = at(partition, 0).topic_partition;
    let fetched = FetchedPartition { topic_partition, correlation_id, error, ..Default::default() };
    call.respond(FetchStreamResponse { fetched: Some(fetched) }).await;
}

/// Lets the reader work until `event` has happened. It must return nothing meanwhile.
async fn read_until<T>(reader: &mut Reader, event: impl Future<Output = T>) -> T {
    tokio::select! {
        output = event => output,
        next = reader.next() => panic!("the reader returned {next:?}"),
    }
}

async fn next_offset(reader: &mut Reader) -> i64 {
    reader.next().await.expect("a response").next_offset
}

#[test]
fn responses_from_before_a_seek_are_ignored() {
    run(async {
        let (peer, mut calls) = Peer::with_fetch_calls();
        let mut reader = reader(&peer.connect().await, vec![at(0, 10)]).await;
        let mut call = calls.recv().await.expect("a stream");
        assert_eq!(started(&mut call).await, [(0, 10)]);
        let mut before = 0;
        for to in [100, 3, 50] {
            reader.seek(vec![at(0, to)]).await.expect("an offset needs no look-up");
            let (correlation_id, positions) = sought(&mut call).await;
            assert_eq!(positions, [(0, to)]);
            respond(&call, 0, 500, before).await;
            respond(&call, 0, to + 1, correlation_id).await;
            assert_eq!(next_offset(&mut reader).await, to + 1);
            assert_eq!(reader.next_offset("t", 0), Some(to + 1));
            before = correlation_id;
        }
    });
}

#[test]
fn a_new_stream_begins_at_the_offset_of_the_last_seek() {
    run(async {
        let (peer, mut calls) = Peer::with_fetch_calls();
        let mut reader = reader(&peer.connect().await, vec![at(0, 10)]).await;
        let mut call = calls.recv().await.expect("a stream");
        started(&mut call).await;
        for to in [100, 3] {
            reader.seek(vec![at(0, to)]).await.expect("an offset needs no look-up");
            sought(&mut call).await;
            call.break_off().await;
            let reconnected = async {
                let mut call = calls.recv().await.expect("another stream");
                assert_eq!(started(&mut call).await, [(0, to)]);
                respond(&call, 0, to + 1, 0).await; // no seek was sent on this stream
                call
            };
            let next;
            (next, call) = tokio::join!(next_offset(&mut reader), reconnected);
            assert_eq!(next, to + 1);
        }
    });
}

#[test]
fn a_partition_with_a_retriable_error_is_read_again_after_the_retry_delay() {
    run(async {
        let (peer, mut calls) = Peer::with_fetch_calls();
        let mut reader = reader(&peer.connect().await, vec![at(0, 10), at(1, 20)]).await;
        let mut call = calls.recv().await.expect("a stream");
        started(&mut call).await;
        let mut correlation_id = 0;
        for (turn, pause_ms) in [(1, 200), (2, 400)] {
            let failed_at = Instant::now();
            pause(&call, 0, pause_ms, correlation_id).await;
            respond(&call, 1, 20 + turn, 0).await;
            assert_eq!(next_offset(&mut reader).await, 20 + turn, "the other partition goes on");
            let asked_again = async {
                let (correlation_id, positions) = sought(&mut call).await;
                assert_eq!(positions, [(0, 9 + turn)]);
                assert!(failed_at.elapsed() >= Duration::from_millis(pause_ms.unsigned_abs().into()));
                respond(&call, 0, 10 + turn, correlation_id).await;
                correlation_id
            };
            let next;
            (next, correlation_id) = tokio::join!(next_offset(&mut reader), asked_again);
            assert_eq!(next, 10 + turn);
        }
    });
}

#[test]
fn responses_for_a_removed_partition_are_ignored() {
    run(async {
        let (peer, mut calls) = Peer::with_fetch_calls();
        let mut reader = reader(&peer.connect().await, vec![at(0, 10), at(1, 20)]).await;
        let mut call = calls.recv().await.expect("a stream");
        started(&mut call).await;
        reader.remove("t", 0);
        respond(&call, 0, 11, 0).await;
        respond(&call, 1, 21, 0).await;
        assert_eq!(next_offset(&mut reader).await, 21);
        assert_eq!((reader.next_offset("t", 0), reader.next_offset("t", 1)), (None, Some(21)));
    });
}

#[test]
fn no_paused_partition_waits_for_the_longer_pause_of_another() {
    run(async {
        let (peer, mut calls) = Peer::with_fetch_calls();
        let mut reader = reader(&peer.connect().await, vec![at(0, 10), at(1, 20)]).await;
        let mut call = calls.recv().await.expect("a stream");
        started(&mut call).await;
        pause(&call, 0, 3_600_000, 0).await;
        let mut correlation_id = 0;
        for offset in [20, 21] {
            pause(&call, 1, 0, correlation_id).await;
            let resumed;
            (correlation_id, resumed) = read_until(&mut reader, sought(&mut call)).await;
            assert_eq!(resumed, [(1, offset)]);
            respond(&call, 1, offset + 1, correlation_id).await;
            assert_eq!(next_offset(&mut reader).await, offset + 1);
        }
    });
}

#[test]
fn a_paused_partition_is_resumed_although_another_one_is_removed() {
    run(async {
        let (peer, mut calls) = Peer::with_fetch_calls();
        let mut reader = reader(&peer.connect().await, vec![at(0, 10), at(1, 20)]).await;
        let mut call = calls.recv().await.expect("a stream");
        started(&mut call).await;
        pause(&call, 0, 200, 0).await;
        respond(&call, 1, 21, 0).await;
        assert_eq!(next_offset(&mut reader).await, 21);
        reader.remove("t", 1);
        // On a slow machine, the pause may have ended before the removal.
        let actions =
            read_until(&mut reader, async { [call.next().await.action, call.next().await.action] }).await;
        let ([Some(Action::Remove(remove)), Some(Action::Seek(seek))]
        | [Some(Action::Seek(seek)), Some(Action::Remove(remove))]) = &actions
        else {
            panic!("{actions:?}")
        };
        assert_eq!(*remove, Remove { partitions: Vec::from_iter(at(1, 0).topic_partition) });
        assert_eq!(positions(&seek.partitions), [(0, 10)]);
    });
}

#[test]
fn credit_is_returned_whenever_the_caller_has_processed_a_quarter_of_it() {
    run(async {
        for (credit_bytes, grants) in [(1_001, vec![250, 300]), (0, vec![])] {
            let (peer, mut calls) = Peer::with_fetch_calls();
            let options = ReaderOptions { credit_bytes, ..ReaderOptions::default() };
            let mut reader = peer.connect().await.reader(vec![at(0, 10)], options).await.expect("it opens");
            let mut call = calls.recv().await.expect("a stream");
            started(&mut call).await;
            // The last response does not count as processed, because the caller asks for no other.
            for credit_bytes in [249, 1, 100, 200, 500] {
                let topic_partition = at(0, 0).topic_partition;
                let fetched = FetchedPartition { topic_partition, credit_bytes, ..Default::default() };
                call.respond(FetchStreamResponse { fetched: Some(fetched) }).await;
                next_offset(&mut reader).await;
            }
            reader.seek(vec![at(0, 0)]).await.expect("an offset needs no look-up");
            for bytes in grants {
                assert_eq!(
                    call.next().await.action,
                    Some(Action::Credit(Credit { bytes })),
                    "of {credit_bytes}"
                );
            }
            sought(&mut call).await; // no other grant came before it
        }
    });
}

#[test]
fn a_new_stream_names_the_epoch_of_the_last_record_that_was_read() {
    run(async {
        let (peer, mut calls) = Peer::with_fetch_calls();
        let mut reader = reader(&peer.connect().await, vec![at(0, 10)]).await;
        let call = calls.recv().await.expect("a stream");
        // The second response has no records, and so no epoch.
        for leader_epoch in [7, 0] {
            let topic_partition = at(0, 0).topic_partition;
            let fetched =
                FetchedPartition { topic_partition, next_offset: 11, leader_epoch, ..Default::default() };
            call.respond(FetchStreamResponse { fetched: Some(fetched) }).await;
            assert_eq!(next_offset(&mut reader).await, 11);
        }
        call.break_off().await;
        let first =
            read_until(&mut reader, async { calls.recv().await.expect("a stream").next().await }).await;
        let Some(Action::Start(start)) = first.action else { panic!("{first:?}") };
        assert_eq!(start.partitions[0].leader_epoch, 7);
    });
}

#[test]
fn streams_that_end_at_once_are_opened_again_with_pauses_and_at_the_offset_of_the_anchor() {
    run(async {
        let (peer, mut calls) = Peer::with_fetch_calls();
        let spec = Some(OffsetSpec { spec: Some(Spec::Anchor(Anchor::Latest.into())) });
        let began_at = Instant::now();
        let mut reader = reader(&peer.connect().await, vec![PartitionOffsetSpec { spec, ..at(0, 0) }]).await;
        let six_streams = async {
            for _ in 0..6 {
                let mut call = calls.recv().await.expect("a stream");
                assert_eq!(started(&mut call).await, [(0, 3)]);
                call.end_with(no_leader()).await;
            }
        };
        read_until(&mut reader, six_streams).await;
        assert!(began_at.elapsed() >= Duration::from_millis(500));
    });
}

#[test]
fn a_reader_reconnects_until_it_is_refused_for_good_or_its_time_is_up() {
    run(async {
        let forbidden = || refusal(Code::PermissionDenied, "FORBIDDEN", "false", "permission", "read");
        for (end, refusals, timeout_s, expected) in [
            (forbidden(), vec![], 60, Err("FORBIDDEN")),
            (no_leader(), vec![no_leader(), no_leader()], 60, Ok(11)),
            (no_leader(), vec![no_leader(), forbidden()], 60, Err("FORBIDDEN")),
            (no_leader(), vec![no_leader()], 0, Err("NO_LEADER")),
        ] {
            let topic_partition = at(0, 0).topic_partition;
            let fetched = FetchedPartition { topic_partition, next_offset: 11, ..Default::default() };
            let mut streams = [(vec![], Some(end)), (vec![fetched], None)].into_iter();
            let peer = Peer::new().on_fetch(move |_| streams.next().expect("two streams at most"));
            let options =
                ReaderOptions { reconnect_timeout: Duration::from_secs(timeout_s), ..Default::default() };
            let mut reader =
                peer.clone().connect().await.reader(vec![at(0, 10)], options).await.expect("it opens");
            peer.fetch_refusals.lock().unwrap().extend(refusals);
            let next = reader.next().await;
            assert_eq!(next.map(|fetched| fetched.next_offset).map_err(|error| error.name()), expected);
        }
    });
}
