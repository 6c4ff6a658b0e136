//! The decisions on half messages, and the questions about those that have none.

use super::call::{Call, GROUP_BYTES};
use super::delivery::{self, Place};
use super::frame::Frame;
use super::names;
use super::reply::{Answer, Code, Outgoing, refusal};
use mq_broker::{CheckBack, ShortHandle};
use mq_port::COPIES;
use mq_types::Offset;
use tokio::sync::mpsc;

/// The request that asks a producer about a half message.
const CHECK_TRANSACTION: i32 = 39;
/// Each of Java's clients has this group, for the messages that its consumers send back.
const INNER_GROUP: &str = "CLIENT_INNER_PRODUCER";

const UNDECIDED: i32 = 0;
const COMMIT: i32 = 8;
const ROLLBACK: i32 = 12;

/// Has the client asked about the half messages of a producer group, with the rights of this call.
pub(super) fn join(call: &Call, group: &str) -> Answer<()> {
    if group != INNER_GROUP {
        let memory = call.take_memory(GROUP_BYTES + COPIES * group.len())?;
        let producer =
            call.server().producer_groups.join(&call.broker, group, call.client.check_backs.clone());
        call.client.producers.lock().insert(group.to_owned(), (producer, memory));
    }
    Ok(())
}

pub(super) async fn end(call: Call, request: Frame) -> Answer<Outgoing> {
    let handle = ShortHandle {
        log: request.number("commitLogOffset")?,
        offset: request.number("tranStateTableOffset")?,
    };
    match request.number("commitOrRollback")? {
        UNDECIDED => {}
        ROLLBACK if request.is_set("fromTransactionCheck") => {
            call.broker.halves().roll_back_provisionally(handle).await?;
        }
        decision @ (COMMIT | ROLLBACK) => {
            _ = call.broker.halves().resolve_short(handle, decision == COMMIT).await?;
        }
        other => {
            return Err(refusal(Code::SystemError, format!("{other} is neither a commit nor a rollback")));
        }
    }
    Ok(Outgoing::success())
}

/// Passes the broker's questions on to the client.
pub(super) async fn check_back(call: Call, mut questions: mpsc::Receiver<CheckBack>) {
    while let Some(CheckBack { topic, handle, count, record }) = questions.recv().await {
        let new_id = || format!("{:016X}{:016X}", handle.log, handle.offset);
        // A check-back that is too large stays unanswered, so that nobody decides on a message without its body.
        let Ok(mut content) =
            delivery::content_of(&call, record, &format!("the half messages of {topic}"), &new_id)
        else {
            continue;
        };
        content.classic_properties.insert("TRANSACTION_CHECK_TIMES".to_owned(), count.to_string());
        let id = content.id.clone().unwrap_or_default();
        let permit = call.client.budget.acquire(COPIES * content.body.len()).await;

        let topic = names::for_clients(&topic);
        let place = Place {
            topic: &topic,
            partition: 0,
            offset: Offset(handle.offset),
            commit_log_offset: handle.log,
        };
        let mut body = Vec::new();
        delivery::write(&call, &place, &content, &mut body);
        let question = Outgoing::one_way(CHECK_TRANSACTION)
            .with("topic", &topic)
            .with("commitLogOffset", &handle.log)
            .with("tranStateTableOffset", &handle.offset)
            .with("msgId", &id)
            .with("transactionId", &id)
            .with("offsetMsgId", &delivery::offset_id(call.client.store_host, handle.log))
            .with_body(body.into());
        drop(call.client.outbox.send(Outgoing { permit: Some(permit), ..question }).await);
    }
}
