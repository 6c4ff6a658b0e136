//! What readers under way and health make of a cut. gRPC's `Read`, AMQP's streams and ZeroMQ's SUB all read with a cursor.

use crate::running::*;
use mq_broker::api::Error;
use mq_broker::memory::Purpose;
use mq_broker::reader::{Cursor, CutCheck, Encoder, OnError, Reader};
use mq_broker::responses::ResponseShare;
use mq_broker::{FetchedRecords, ResolvedPartition};
use mq_model::controller::Request;
use mq_model::image::Cut;
use mq_types::Offset;
use std::sync::Arc;

/// Takes one record, and keeps its offset.
struct OneOffset(Option<u64>);

impl Encoder for OneOffset {
    fn begin(&mut self, _: &ResolvedPartition, bytes_max: usize) -> usize {
        self.0 = None;
        bytes_max
    }

    fn take(&mut self, records: &mut FetchedRecords) -> Result<(), Error> {
        self.0 = records.next_record()?.map(|(record, _)| record.offset.0);
        Ok(())
    }

    fn finish(&mut self) -> usize {
        1
    }
}

async fn next_offset(reader: &mut Reader) -> u64 {
    let mut taken = OneOffset(None);
    // The first pass may only rewind.
    if reader.read(&mut taken, 1).await.expect("it is readable").is_none() {
        reader.read(&mut taken, 1).await.expect("it is readable");
    }
    taken.0.expect("there is a record")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_beyond_a_cut_goes_back_once_and_health_names_the_place() {
    let broker = start().await;
    create(&broker, "t", 1).await;
    let session = client(&broker);
    let at = resolved(&broker, "t", 0);
    produce(&broker, "t", 0, &["a"; 9]).await;
    let budget = broker.memory().budget(Purpose::Responses, 100);
    let memory = ResponseShare::new(session.session().clone(), budget, 100, &Arc::default());
    let [mut below, mut at_cut, mut at_end, mut waiting] = [3, 5, 9, 7].map(|next| {
        let mut reader = Reader::new(&session, &memory, OnError::Resume);
        reader.add(&Cursor::at(at.clone(), next, CutCheck::from_now(&session)));
        reader
    });
    let mut member = Reader::new(&session, &memory, OnError::ReportAndRetry);
    member.add(&Cursor::at(at.clone(), 7, CutCheck::Delegated));
    let held_back = Cursor::at(at.clone(), 7, CutCheck::from_now(&session));
    let all_memory = memory.acquire(100).await;
    let mut without_memory = Box::pin(next_offset(&mut waiting));
    assert!(futures::poll!(&mut without_memory).is_pending());
    assert_eq!(broker.health(), []);

    session.change_metadata(Request::RecordCuts(vec![Cut::new(at.quorum, Offset(5))])).await.unwrap();
    drop(all_memory);
    assert_eq!(without_memory.await, 5);
    assert_eq!(next_offset(&mut below).await, 3);
    assert_eq!(next_offset(&mut at_cut).await, 5);
    assert_eq!(next_offset(&mut at_end).await, 5);
    create(&broker, "other", 1).await;
    assert_eq!(next_offset(&mut at_end).await, 6);

    let mut resumed = Reader::new(&session, &memory, OnError::ReportAndRetry);
    resumed.add(&held_back);
    assert!(resumed.read(&mut OneOffset(None), 1).await.unwrap().is_none(), "a held-back batch pauses too");

    // No coordinator removes this member, so its pause ends with a rewind.
    let mut taken = OneOffset(None);
    mq_testkit::within(async {
        while member.read(&mut taken, 1).await.expect("a member is not told").is_none() {
            member.wait().await;
        }
    })
    .await;
    assert_eq!(taken.0, Some(5));

    assert_eq!(findings(&broker), ["Info LOG_WAS_CUT cluster"]);
    assert!(broker.health()[0].message.contains("t/0 at offset 5"));
    broker.stop().await;
}
