//! Hands a message that has arrived to the broker, or returns it.

use crate::arrivals::Arrival;
use crate::client::Client;
use crate::confirms::Pending;
use crate::dispatcher::Dispatcher;
use crate::memory::table_bytes;
use crate::outbox::Charge;
use crate::refusal::Ending;
use crate::replies::DIRECT_REPLY_TO;
use mq_amqp_wire::{Method, write_content, write_method};
use mq_exchanges::Message;
use mq_exchanges::refusal::{PRECONDITION_FAILED, Refusal};
use mq_port::RequestPermit;

/// About what a message takes besides its properties and its body, until it is stored.
pub(crate) const MESSAGE_OVERHEAD_BYTES: usize = 256;
const NO_ROUTE: u16 = 312;

impl Dispatcher {
    /// Goes on after a frame of content.
    pub(crate) async fn content_arrived(
        &mut self,
        number: u16,
        arrived: Result<Option<Arrival>, Refusal>,
    ) -> Result<Result<(), Refusal>, Ending> {
        Ok(match arrived {
            Ok(Some(mut arrival)) => {
                let (size_bytes, is_mandatory, permit) =
                    (arrival.size_bytes(), arrival.is_mandatory, arrival.permit.take());
                self.publish(number, arrival.into_message(&self.client)?, (size_bytes, permit), is_mandatory)
                    .await
            }
            Ok(None) => self.arrivals.make_room(number, &self.client).await,
            Err(refusal) => Err(refusal),
        })
    }

    async fn publish(
        &mut self,
        number: u16,
        mut message: Message,
        (size_bytes, permit): (usize, Option<RequestPermit>),
        is_mandatory: bool,
    ) -> Result<(), Refusal> {
        if self.client.host.is_blocked() {
            self.acks.send(); // they may be what makes room on the disk
        }
        let (client, channel) =
            (&self.client, self.channels.get_mut(&number).expect("it has begun a message"));
        if message.properties.reply_to.as_deref() == Some(DIRECT_REPLY_TO.as_bytes()) {
            let address = channel
                .reply_address()
                .ok_or_else(|| PRECONDITION_FAILED.because("fast reply consumer does not exist"))?;
            message.properties.reply_to = Some(address.to_owned().into());
        }
        self.has_used_quota = true;
        let headers_bytes = message.properties.headers.as_ref().map_or(0, table_bytes);
        let _headers = client.memory.for_table(headers_bytes)?;
        if let Some(transaction) = &mut channel.transaction {
            let routed = Box::pin(client.host.route(&message, self.received_at)).await?;
            return transaction.add(client, message, routed, is_mandatory);
        }
        let size_bytes = size_bytes + MESSAGE_OVERHEAD_BYTES;
        // All waiting comes first: a message that the broker has taken must get its confirm.
        let slot = self.confirms.reserve(number).await;
        let mut permit = match permit {
            Some(permit) => permit,
            None => self.arrivals.acquire(client, size_bytes).await?,
        };
        let published = client.host.publish(&message, self.received_at).await?;
        // The broker bounds what it has taken. While a disk is full that stays, and must not keep out other requests.
        permit.keep_share_only();
        match (published.is_routed(), is_mandatory) {
            (true, _) => {}
            (false, true) => Box::pin(send_return(client, number, message, size_bytes)).await?,
            (false, false) => client.host.count_unroutable(),
        }
        let confirm = channel.published_count.as_mut().map(|count| {
            *count += 1;
            *count
        });
        let memory = client.memory.for_unconfirmed(MESSAGE_OVERHEAD_BYTES + published.size_bytes());
        let is_counted = slot.is_counted() && memory.is_some();
        slot.fill(Pending { published, confirm, memory, _permit: permit });
        if !is_counted {
            self.acks.send();
            Box::pin(self.confirms.free_memory()).await;
        }
        Ok(())
    }
}

/// Gives a message of about `size_bytes` back to its publisher, because no queue takes it.
pub(crate) async fn send_return(
    client: &Client,
    channel: u16,
    message: Message,
    size_bytes: usize,
) -> Result<(), Refusal> {
    let charge = Charge { _memory: client.budget.acquire_in_time(size_bytes).await?, _turn: None };
    let Message { exchange, routing_key, mut properties, body } = message;
    properties.headers.as_mut().and_then(|headers| headers.remove("BCC"));
    let returned = Method::BasicReturn { code: NO_ROUTE, text: "NO_ROUTE".to_owned(), exchange, routing_key };
    client.outbox.send_charged(charge, |out| {
        write_method(out, channel, &returned);
        write_content(out, channel, &properties, &body, client.negotiated.frame_bytes_max);
    });
    Ok(())
}
