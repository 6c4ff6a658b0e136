//! The commands that do what an AMQP client can: declare, delete, bind and publish.

use anyhow::{Context, ensure};
use mq_client::v1::{
    DeclareExchangeRequest, DeclareQueueRequest, DeleteExchangeRequest, PublishRequest, SetBindingRequest,
    UndeclareQueueRequest,
};

use super::amqp_backlog::{Queues, messages_text};
use super::exchange::given_name;
use crate::{
    cli::exchange::{
        ExchangeBind, ExchangeCreate, ExchangeDelete, ExchangePublish, QueueDeclare, QueueUndeclare,
    },
    json::exchange::{Changed, Published},
    output::counted,
    session::Session,
};

/// `exchange create`.
pub(super) async fn create(session: &Session, args: ExchangeCreate) -> anyhow::Result<()> {
    let ExchangeCreate { exchange, kind, internal, declaration } = args;
    let request = DeclareExchangeRequest {
        virtual_host: declaration.host.vhost,
        exchange: exchange.clone(),
        r#type: kind,
        transient: declaration.transient,
        auto_delete: declaration.auto_delete,
        internal,
        arguments: declaration.arguments.unwrap_or_default(),
        validate_only: declaration.dry_run,
    };
    let created = session.call(session.client.declare_exchange(request)).await?.created;
    report_declared(session, &format!("the exchange {exchange}"), created, declaration.dry_run)
}

/// `queue declare`.
pub(super) async fn declare_queue(session: &Session, args: QueueDeclare) -> anyhow::Result<()> {
    let QueueDeclare { queue, declaration } = args;
    let request = DeclareQueueRequest {
        virtual_host: declaration.host.vhost,
        queue: queue.clone(),
        transient: declaration.transient,
        auto_delete: declaration.auto_delete,
        arguments: declaration.arguments.unwrap_or_default(),
        validate_only: declaration.dry_run,
    };
    let declared = session.call(session.client.declare_queue(request)).await?;
    let adopted =
        if declared.adopted_topic { ", with the records of the topic that has its name" } else { "" };
    report_declared(session, &format!("the queue {queue}{adopted}"), declared.created, declaration.dry_run)
}

fn report_declared(session: &Session, what: &str, created: bool, dry_run: bool) -> anyhow::Result<()> {
    session.say(&match (created, dry_run) {
        (false, _) => format!("{what} exists already"),
        (true, false) => format!("created {what}"),
        (true, true) => format!("would create {what}"),
    });
    session.output.print_json(&Changed { existed: !created, dry_run })
}

/// `exchange delete`.
pub(super) async fn delete(session: &Session, args: ExchangeDelete) -> anyhow::Result<()> {
    let ExchangeDelete { exchange, if_unused, yes, host } = args;
    session.confirm(
        &format!("Delete the exchange {exchange} with its bindings?"),
        yes,
        "nothing was deleted",
    )?;
    let request =
        DeleteExchangeRequest { virtual_host: host.vhost.clone(), exchange: exchange.clone(), if_unused };
    let existed = session.call(session.client.delete_exchange(request)).await?.existed;
    ensure!(existed, "there is no exchange {exchange:?} in the virtual host {:?}", host.vhost);
    session.say(&format!("deleted the exchange {exchange}"));
    session.output.print_json(&Changed { existed, dry_run: false })
}

/// `queue undeclare`.
pub(super) async fn undeclare_queue(session: &Session, args: QueueUndeclare) -> anyhow::Result<()> {
    let QueueUndeclare { queue, if_unused, if_empty, yes, host } = args;
    if !yes {
        let messages = messages_text(session, &host.vhost, Queues::Named(&queue)).await;
        let question = format!("Delete the queue {queue} with {messages}, permanently?");
        session.confirm(&question, yes, "nothing was deleted")?;
    }
    let request =
        UndeclareQueueRequest { virtual_host: host.vhost.clone(), queue: queue.clone(), if_unused, if_empty };
    let deleted = session.call(session.client.undeclare_queue(request)).await?;
    ensure!(deleted.existed, "no queue {queue:?} is declared in the virtual host {:?}", host.vhost);
    session.say(&format!("deleted the queue {queue} with {}", counted(deleted.ready_count, "ready message")));
    session.output.print_json(&Changed { existed: true, dry_run: false })
}

/// `exchange bind` and `exchange unbind`.
pub(super) async fn set_binding(session: &Session, args: ExchangeBind, is_bound: bool) -> anyhow::Result<()> {
    let request = SetBindingRequest {
        virtual_host: args.host.vhost,
        source: given_name(&args.exchange).to_owned(),
        destination: args.destination,
        to_exchange: args.to_exchange,
        routing_key: args.key.unwrap_or_default(),
        arguments: args.arguments.unwrap_or_default(),
        remove: !is_bound,
    };
    let what = format!(
        "binding of {} to {} by the key {:?}",
        request.destination, request.source, request.routing_key
    );
    let existed = session.call(session.client.set_binding(request)).await?.existed;
    if is_bound {
        return report_declared(session, &format!("the {what}"), !existed, false);
    }
    ensure!(existed, "there is no {what} with these arguments; see mqctl exchange describe");
    session.say(&format!("removed the {what}"));
    session.output.print_json(&Changed { existed, dry_run: false })
}

/// `exchange publish`.
pub(super) async fn publish(session: &Session, args: ExchangePublish) -> anyhow::Result<()> {
    let body = match &args.file {
        Some(path) => std::fs::read(path).with_context(|| format!("could not read {}", path.display()))?,
        None => args.body.unwrap_or_default().into_bytes(),
    };
    let bytes = body.len();
    let request = PublishRequest {
        virtual_host: args.host.vhost,
        exchange: given_name(&args.exchange).to_owned(),
        routing_key: args.key.unwrap_or_default(),
        body: body.into(),
        properties: args.properties.unwrap_or_default(),
    };
    let routed = session.call(session.client.publish(request)).await?.routed;
    ensure!(routed, "no queue received the message; mqctl exchange describe shows the bindings");
    session.say(&format!("published {} to {}", counted(bytes as u64, "byte"), args.exchange));
    session.output.print_json(&Published { bytes })
}
