//! Puts messages together from their frames. The frames of different channels may be mixed.
//!
//! A large message takes its permit of the request budget when its header comes. All unfinished messages of a connection
//! fit into the connection's share, or it could wait for memory that only its own later frames would free.

use crate::client::Client;
use crate::refusal::{Ending, Ends};
use bytes::{Bytes, BytesMut};
use mq_exchanges::Message;
use mq_exchanges::refusal::{FRAME_ERROR, PRECONDITION_FAILED, RESOURCE_ERROR, Refusal, UNEXPECTED_FRAME};
use mq_port::{Overdraft, RequestPermit, StatePermit};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// Up to this size, unfinished messages need no permit: they are hardly more than the buffer that they are read into.
const UNBUDGETED_BYTES_MAX: usize = 128 << 10;
/// With little memory, a message above this size gets its permit before its body is read. Otherwise each publisher that waits
/// for memory would hold a whole message outside the pool.
const TIGHT_UNBUDGETED_BYTES_MAX: usize = 16 << 10;
/// So many messages may be unfinished before they count against the memory for channels.
const UNCOUNTED_MAX_COUNT: usize = 8;
/// The exchanges and routing keys of all unfinished messages together: 128 bytes for each possible channel.
const NAMES_BYTES_MAX: usize = 256 << 10;
/// How long a message may hold shared memory while it arrives.
const ARRIVAL_TIME_MAX: Duration = Duration::from_secs(30);

/// The unfinished messages of a connection.
#[derive(Default)]
pub(crate) struct Assembler {
    by_channel: BTreeMap<u16, Incoming>,
    /// The sizes of the messages, as their headers have announced them.
    size_bytes: usize,
    names_bytes: usize,
    /// How many of the messages have a permit of the request budget.
    permits_count: usize,
    overdraft: Overdraft,
}

/// A message that is arriving, or has arrived.
#[derive(Default)]
pub(crate) struct Incoming {
    exchange: String,
    routing_key: String,
    pub(crate) is_mandatory: bool,
    /// As on the wire. `None`: the content header has not come yet.
    properties: Option<Bytes>,
    /// The size of the body, as the content header announces it.
    body_bytes: usize,
    pieces: BytesMut,
    body: Bytes,
    pub(crate) permit: Option<RequestPermit>,
    /// For how long the message has held its permit. Time in which the socket was not read does not count.
    awaited: Duration,
    _memory: Option<StatePermit>,
}

impl Incoming {
    pub(crate) fn size_bytes(&self) -> usize {
        self.properties.as_ref().map_or(0, Bytes::len) + self.body_bytes
    }

    fn names_bytes(&self) -> usize {
        self.exchange.len() + self.routing_key.len()
    }

    pub(crate) fn into_message(self, client: &Client) -> Result<Message, Ending> {
        let Incoming { exchange, routing_key, properties, body, .. } = self;
        Ok(client.host.receive(exchange, routing_key, properties.expect("it is complete"), body)?)
    }
}

impl Assembler {
    /// No method may come between the frames of a message.
    pub(crate) fn check_none(&self, channel: u16) -> Result<(), Ending> {
        match self.by_channel.contains_key(&channel) {
            true => Err(UNEXPECTED_FRAME.ends("expected content, got a method frame instead")),
            false => Ok(()),
        }
    }

    /// Takes a `basic.publish`.
    pub(crate) fn begin(
        &mut self,
        channel: u16,
        exchange: String,
        routing_key: String,
        is_mandatory: bool,
        client: &Client,
    ) -> Result<(), Refusal> {
        let mut message = Incoming { exchange, routing_key, is_mandatory, ..Incoming::default() };
        if self.names_bytes + message.names_bytes() > NAMES_BYTES_MAX {
            return Err(RESOURCE_ERROR.because(format_args!(
                "the exchanges and routing keys of unfinished messages may have {NAMES_BYTES_MAX} bytes; \
                 send the content of a message before the next begins"
            )));
        }
        if self.by_channel.len() >= UNCOUNTED_MAX_COUNT {
            // The nodes of a map may be half empty.
            let size_bytes = 2 * size_of::<Incoming>() + message.names_bytes();
            message._memory = Some(client.memory.for_object("an unfinished message", size_bytes)?);
        }
        self.names_bytes += message.names_bytes();
        self.by_channel.insert(channel, message);
        Ok(())
    }

    /// Takes a content header. Returns the message if it has no body.
    pub(crate) fn header(
        &mut self,
        channel: u16,
        body_bytes: u64,
        properties: &[u8],
        client: &Client,
    ) -> Result<Option<Incoming>, Refusal> {
        let message = self.by_channel.get_mut(&channel).filter(|message| message.properties.is_none());
        let message = message.ok_or_else(|| UNEXPECTED_FRAME.because("a content header was not expected"))?;
        let bytes_max = client.pool.limits.request_bytes_max;
        if body_bytes > bytes_max as u64 {
            let why = format!("message size {body_bytes} is larger than configured max size {bytes_max}");
            client.pool.refuse(
                client.broker.session(),
                "message",
                &format!("{why} (limits.request_bytes_max)"),
            );
            return Err(PRECONDITION_FAILED.because(why));
        }
        // Copied, because a slice would keep the whole buffer of its read for as long as the body takes.
        message.properties = Some(Bytes::copy_from_slice(properties));
        message.body_bytes = body_bytes as usize;
        self.size_bytes += message.size_bytes();
        Ok(if body_bytes == 0 { self.forget(channel) } else { None })
    }

    /// Takes a piece of a body. Returns the message if that was its last.
    pub(crate) fn body(&mut self, channel: u16, piece: Bytes) -> Result<Option<Incoming>, Refusal> {
        let Some(Incoming { properties: Some(_), body_bytes, pieces, body, .. }) =
            self.by_channel.get_mut(&channel)
        else {
            // Some clients send an empty piece after the header of an empty body.
            return if piece.is_empty() {
                Ok(None)
            } else {
                Err(UNEXPECTED_FRAME.because("a body was not expected"))
            };
        };
        if pieces.len() + piece.len() > *body_bytes {
            return Err(FRAME_ERROR
                .because(format_args!("a body has more than the {body_bytes} bytes of its header")));
        }
        if piece.len() == *body_bytes {
            *body = piece;
        } else {
            // All at once, as it is counted: a buffer that doubles could take twice as much.
            pieces.reserve(*body_bytes - pieces.len());
            pieces.extend_from_slice(&piece);
            if pieces.len() < *body_bytes {
                return Ok(None);
            }
            *body = std::mem::take(pieces).freeze();
        }
        Ok(self.forget(channel))
    }

    /// Removes a channel's message.
    pub(crate) fn forget(&mut self, channel: u16) -> Option<Incoming> {
        let message = self.by_channel.remove(&channel)?;
        self.size_bytes -= message.size_bytes();
        self.names_bytes -= message.names_bytes();
        self.permits_count -= usize::from(message.permit.is_some());
        Some(message)
    }

    /// Waits until the unfinished message of this channel has its permit, if it needs one.
    pub(crate) async fn make_room(&mut self, channel: u16, client: &Client) -> Result<(), Refusal> {
        let message = self.by_channel.get(&channel).filter(|it| it.permit.is_none() && it.pieces.is_empty());
        let Some(size_bytes) = message.map(Incoming::size_bytes) else { return Ok(()) };
        let is_alone = self.by_channel.len() == 1;
        let permit = if self.size_bytes > UNBUDGETED_BYTES_MAX {
            if !is_alone {
                check_share(client, self.size_bytes)?;
            }
            self.acquire_in_time(client, size_bytes).await?
        } else if is_alone
            && size_bytes > TIGHT_UNBUDGETED_BYTES_MAX
            && client.pool.broker.memory().limit().is_tight()
        {
            client.pool.request_budget.acquire(&client.connection, size_bytes).await
        } else {
            return Ok(());
        };

        self.by_channel.get_mut(&channel).expect("it was found above").permit = Some(permit);
        self.permits_count += 1;
        Ok(())
    }

    /// Waits for the permit of a message that has arrived without one.
    pub(crate) async fn acquire(
        &mut self,
        client: &Client,
        size_bytes: usize,
    ) -> Result<RequestPermit, Refusal> {
        if self.permits_count == 0 {
            return Ok(client.pool.request_budget.acquire(&client.connection, size_bytes).await);
        }
        check_share(client, self.size_bytes + size_bytes)?;
        self.acquire_in_time(client, size_bytes).await
    }

    /// The wait is limited, since the connection's unfinished messages keep their memory from others meanwhile.
    async fn acquire_in_time(
        &mut self,
        client: &Client,
        size_bytes: usize,
    ) -> Result<RequestPermit, Refusal> {
        let budget = &client.pool.request_budget;
        let acquiring = async {
            match self.permits_count {
                0 => budget.acquire(&client.connection, size_bytes).await,
                _ => budget.acquire_another(&client.connection, size_bytes, &mut self.overdraft).await,
            }
        };
        let permit = timeout(ARRIVAL_TIME_MAX, acquiring).await;
        permit.map_err(|_| RESOURCE_ERROR.because("timed out waiting for memory for a message"))
    }

    /// Fails if a message has held its permit for too long without becoming complete.
    pub(crate) fn tick(&mut self, passed: Duration) -> Result<(), Ending> {
        for message in self.by_channel.values_mut().filter(|message| message.permit.is_some()) {
            message.awaited += passed;
            if message.awaited > ARRIVAL_TIME_MAX {
                return Err(RESOURCE_ERROR.ends("timed out waiting for the rest of a large message"));
            }
        }
        Ok(())
    }
}

fn check_share(client: &Client, unfinished_bytes: usize) -> Result<(), Refusal> {
    let share_bytes = client.pool.request_budget.share_bytes();
    if unfinished_bytes > share_bytes {
        return Err(RESOURCE_ERROR.because(format_args!(
            "the unfinished messages of all channels have more than {share_bytes} bytes"
        )));
    }
    Ok(())
}
