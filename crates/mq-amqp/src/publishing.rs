//! Hands a message that has arrived to the broker, or returns it.

use crate::assembler::Incoming;
use crate::client::Client;
use crate::confirms::Unconfirmed;
use crate::dispatcher::Dispatcher;
use crate::memory::table_bytes;
use crate::outbox::Permits;
use crate::refusal::Failure;
use crate::replies::DIRECT_REPLY_TO;
use mq_amqp_wire::{Method, write_content, write_method};
use mq_exchanges::Message;
use mq_exchanges::refusal::{PRECONDITION_FAILED, Refusal};
use mq_port::RequestPermit;

/// About what a message takes besides its properties and its body, until it is stored.
pub(crate) const MESSAGE_OVERHEAD_BYTES: usize = 256;
const NO_ROUTE: u16 = 312;

impl Dispatcher {
    /// Publishes a message after its last frame. After an earlier frame, reserves the memory for the rest.
    pub(crate) async fn handle_content(
        &mut self,
        number: u16,
        assembled: Result<Option<Incoming>, Refusal>,
    ) -> Result<(), Failure> {
        match assembled? {
            Some(complete) => self.publish(number, complete).await,
            None => Ok(self.assembler.make_room(number, &self.client).await?),
        }
    }

    async fn publish(&mut self, number: u16, mut complete: Incoming) -> Result<(), Failure> {
        let size_bytes = complete.size_bytes() + MESSAGE_OVERHEAD_BYTES;
        let (is_mandatory, mut permit) = (complete.is_mandatory, complete.permit.take());
        permit.iter_mut().for_each(RequestPermit::arrived);
        let mut message = complete.into_message(&self.client)?;
        self.has_used_quota = true;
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
        let headers_bytes = message.properties.headers.as_ref().map_or(0, table_bytes);
        let _headers = client.memory.for_table(headers_bytes)?;
        if let Some(transaction) = &mut channel.transaction {
            let routed = Box::pin(client.host.route(&message, self.received_at)).await?;
            return Ok(transaction.add(client, message, routed, is_mandatory)?);
        }
        if let Some(count) = &mut channel.published_count
            && let Err(error) = client.connection.fence.check(None).await
        {
            // No later message of the connection is confirmed, so no ack with `multiple` can cover this one.
            client.broker.count_rejection(&error);
            *count += 1;
            client
                .outbox
                .send(number, &Method::BasicNack { delivery_tag: *count, multiple: false, requeue: false });
            return Ok(());
        }
        // Reserved before the message is queued: if the connection ends during a wait, a queued message must get its confirm.
        let slot = self.confirms.reserve(number).await;
        let mut permit = match permit {
            Some(permit) => permit,
            None => {
                let _waiting = client.count_if_blocked(size_bytes);
                self.assembler.acquire(client, size_bytes).await?
            }
        };
        permit.arrived();
        let published = client.host.publish(&message, self.received_at).await?;
        // The broker limits queued messages itself. On a full disk they wait, and must not use up the budget of all requests.
        permit.keep_share_only();
        if published.is_unroutable(is_mandatory) {
            Box::pin(return_or_discard(client, number, message, size_bytes, is_mandatory)).await?;
        }
        let confirm = channel.published_count.as_mut().map(|count| {
            *count += 1;
            *count
        });
        let unconfirmed_bytes = MESSAGE_OVERHEAD_BYTES + published.size_bytes();
        let memory = client.memory.for_unconfirmed(unconfirmed_bytes);
        let has_memory = slot.has_memory() && memory.is_some();
        let waiting = client.count_if_blocked(unconfirmed_bytes);
        slot.fill(Unconfirmed { published, confirm, memory, _permit: permit, _waiting: waiting });
        if !has_memory {
            self.acks.send();
            Box::pin(self.confirms.free_memory()).await;
        }
        Ok(())
    }
}

/// Handles a message of about `size_bytes` that is routed to no queue. A mandatory one goes back to its publisher.
pub(crate) async fn return_or_discard(
    client: &Client,
    channel: u16,
    message: Message,
    size_bytes: usize,
    is_mandatory: bool,
) -> Result<(), Refusal> {
    if !is_mandatory {
        client.host.count_unroutable();
        return Ok(());
    }
    let permits = Permits { _memory: client.budget.acquire_in_time(size_bytes).await?, _turn: None };
    let Message { exchange, routing_key, mut properties, body } = message;
    properties.headers.as_mut().and_then(|headers| headers.remove("BCC"));
    let returned = Method::BasicReturn { code: NO_ROUTE, text: "NO_ROUTE".to_owned(), exchange, routing_key };
    client.outbox.send_messages(permits, |out| {
        write_method(out, channel, &returned);
        write_content(out, channel, &properties, &body, client.negotiated.frame_bytes_max);
    });
    Ok(())
}
