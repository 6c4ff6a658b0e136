//! SUB: a reader of the log from its end, which gets the messages whose first frame begins with one of its prefixes.

use crate::frames::{Traffic, put_message};
use crate::handshake::Peer;
use crate::message::{dropped_count, frames};
use crate::socket::{End, Input, Output};
use futures::{Stream, StreamExt, stream};
use mq_broker::api::{Error, Isolation};
use mq_broker::image::Topic;
use mq_broker::reader::{Cursor, CutCheck, Encoder, OnError, Reader, Start};
use mq_broker::{BrokerSession, FetchedRecords, ResolvedPartition, TopicPartition};
use mq_port::{Account, COPIES, CallBudget, ResponsePermit, StateLimits, StatePermit};
use mq_types::batch::Record;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::Bound::{Included, Unbounded};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The memory for the prefixes of all sockets.
pub const PREFIX_LIMITS: StateLimits =
    StateLimits { bytes_max: 128 << 20, share_bytes: 32 << 20, reserved_bytes: 4 << 10 };
/// What a prefix takes besides its bytes.
const PREFIX_BYTES: usize = 64;
const READ_BYTES: usize = 256 << 10;
/// A socket sends its prefixes after the handshake. The records of this time wait for them.
const PREFIXES_WAIT: Duration = Duration::from_millis(100);

/// A set: a socket sends one CANCEL for any number of SUBSCRIBEs.
struct Prefixes {
    all: BTreeSet<Vec<u8>>,
    account: Account,
    memory: StatePermit,
}

impl Prefixes {
    fn new(account: Account) -> Prefixes {
        let memory = account.take(0).expect("nothing is always free");
        Prefixes { all: BTreeSet::new(), account, memory }
    }

    fn take(&mut self, traffic: Traffic, output: &mut Output) -> Result<(), End> {
        let (is_new, prefix) = match traffic {
            Traffic::Command(name, data) if name == "SUBSCRIBE" || name == "CANCEL" => {
                (name == "SUBSCRIBE", data)
            }
            Traffic::Message(frames) if matches!(frames[0].first(), Some(0 | 1)) => {
                (frames[0][0] == 1, frames[0].slice(1..))
            }
            Traffic::Command(name, data) if name == "PING" => {
                output.pong(&data);
                return Ok(());
            }
            _ => return Ok(()),
        };
        let size_bytes = prefix.len() + PREFIX_BYTES;
        if is_new && self.all.insert(prefix.to_vec()) {
            let overloaded = |shortage| {
                let problem = format!("the subscriptions {shortage}");
                End::Refused(Error::Overloaded { problem, retry_after_ms: 0 })
            };
            self.memory.merge(self.account.take(size_bytes).map_err(overloaded)?);
        } else if !is_new && self.all.remove(&prefix[..]) {
            self.memory.shrink(self.memory.size_bytes() - size_bytes);
        }
        Ok(())
    }

    /// Whatever lies between a frame and one of its prefixes begins with that prefix too.
    fn matches(&self, mut frame: &[u8]) -> bool {
        while let Some(nearest) = self.all.range::<[u8], _>((Unbounded, Included(frame))).next_back() {
            if frame.starts_with(nearest) {
                return true;
            }
            frame = &frame[..frame.iter().zip(nearest).take_while(|(own, other)| own == other).count()];
        }
        false
    }
}

type Read = Result<(Vec<Record>, ResponsePermit), Error>;

pub(crate) async fn serve(
    peer: &Peer,
    (input, mut output): (Input, Output),
    topic: &Arc<Topic>,
    budget: &CallBudget,
    account: Account,
    closing: impl Future<Output = ()>,
) -> Result<Infallible, End> {
    let broker = peer.broker.reading(Isolation::Committed);
    let mut reader = Reader::new(&broker, budget, OnError::Resume);
    for info in &topic.partitions {
        reader
            .add(&Cursor::near(&broker, ResolvedPartition::of(topic, info.id.0.into())?, Start::Next).await?);
    }
    peer.ready(&mut output).await?;

    let first = TopicPartition { topic: topic.name.clone(), partition: 0, topic_id: Some(topic.id) };
    let reads = stream::unfold(reader, |mut reader| async {
        Some((next_records(&mut reader, &broker, &first).await, reader))
    });
    let later = stream::once(async {
        sleep(PREFIXES_WAIT).await;
        reads
    });
    tokio::select! {
        ended = deliver(&peer.broker, later.flatten(), Prefixes::new(account), input, output) => ended,
        () = closing => Err(End::Closed),
    }
}

async fn deliver(
    broker: &BrokerSession,
    reads: impl Stream<Item = Read>,
    mut prefixes: Prefixes,
    mut input: Input,
    mut output: Output,
) -> Result<Infallible, End> {
    let (mut reads, mut memory) = (pin!(reads), None);
    loop {
        let has_output = !output.buffer.is_empty();
        tokio::select! {
            biased;
            traffic = input.next() => prefixes.take(traffic?, &mut output)?,
            flushed = output.flush(), if has_output => {
                flushed?;
                memory.take();
            }
            Some(read) = reads.next(), if !has_output => {
                let (records, mut permit) = read?;
                let wanted = records.iter().filter(|it| frames(it).take(1).any(|first| prefixes.matches(first)));
                for record in wanted {
                    put_message(&mut output.buffer, frames(record));
                    broker.count_dropped_fields(dropped_count(record));
                }
                permit.shrink(output.buffer.capacity());
                memory = (!output.buffer.is_empty()).then_some(permit);
            }
        }
    }
}

/// Waits for records of the topic whose first partition this is. New partitions are read from their beginning.
async fn next_records(reader: &mut Reader, broker: &BrokerSession, first: &TopicPartition) -> Read {
    loop {
        let revision = broker.revision();
        let topic = broker.resolve_without_metrics(first)?.topic;
        for number in reader.partitions_count()..topic.partitions.len() {
            reader.add(&Cursor::at(
                ResolvedPartition::of(&topic, number as i64)?,
                0,
                CutCheck::from_now(broker),
            ));
        }

        let mut taken = Records::default();
        let response = reader.read(&mut taken, READ_BYTES).await.map_err(|failure| failure.error)?;
        if let Some(response) = response {
            return Ok((taken.records, response.permit));
        }
        tokio::select! {
            () = reader.wait() => {}
            () = broker.revision_after(revision) => {}
        }
    }
}

/// About [`READ_BYTES`] of records, however well they were compressed.
#[derive(Default)]
struct Records {
    records: Vec<Record>,
    size_bytes: usize,
}

impl Encoder for Records {
    fn begin(&mut self, _: &ResolvedPartition, bytes_max: usize) -> usize {
        *self = Records::default();
        bytes_max
    }

    fn take(&mut self, fetched: &mut FetchedRecords) -> Result<(), Error> {
        while self.size_bytes < READ_BYTES
            && let Some((record, _)) = fetched.next_record()?
        {
            self.size_bytes += size_of::<Record>()
                + size_of_val(&*record.headers)
                + frames(&record).map(<[u8]>::len).sum::<usize>();
            self.records.push(record);
        }
        Ok(())
    }

    /// The permit shrinks once the messages are in the socket's buffer.
    fn finish(&mut self) -> usize {
        self.size_bytes.max(COPIES * READ_BYTES)
    }
}
