//! `mqctl vhost`: AMQP's virtual hosts.

use mq_client::v1::{self, DeleteVirtualHostRequest, SetVirtualHostRequest};

use super::amqp_backlog::{Queues, messages_text};
use super::exchange::or_dash;
use crate::{
    cli::vhost::{Vhost, VhostCreate, VhostDelete},
    json::converted,
    json::exchange::{AffectedQueues, Changed, VirtualHost},
    output::counted,
    session::Session,
    table::Table,
};

pub(super) async fn run(session: &Session, command: Vhost) -> anyhow::Result<()> {
    match command {
        Vhost::List(_) => list(session).await,
        Vhost::Create(args) => create(session, args).await,
        Vhost::Delete(args) => delete(session, args).await,
    }
}

async fn list(session: &Session) -> anyhow::Result<()> {
    let hosts: Vec<VirtualHost> = converted(session.call(session.client.list_virtual_hosts()).await?);
    session.output.print(&hosts, |_| {
        Table::of(&hosts)
            .column("VHOST", |host| &host.name)
            .column("DEFAULT QUEUE TYPE", |host| &host.default_queue_type)
            .column("TAGS", |host| or_dash(&host.tags.join(",")).to_owned())
            .column("DESCRIPTION", |host| or_dash(&host.description))
            .text()
    })
}

async fn create(session: &Session, args: VhostCreate) -> anyhow::Result<()> {
    let virtual_host = Some(v1::VirtualHost {
        name: args.name.clone(),
        description: args.description.unwrap_or_default(),
        tags: args.tags,
        default_queue_type: args.default_queue_type.unwrap_or_default(),
    });
    let request =
        SetVirtualHostRequest { virtual_host, validate_only: args.dry_run, create_only: args.create_only };
    let created = session.call(session.client.set_virtual_host(request)).await?.created;
    let done = match (created, args.dry_run) {
        (true, false) => "created",
        (true, true) => "would create",
        (false, false) => "replaced the settings of",
        (false, true) => "would replace the settings of",
    };
    session.say(&format!("{done} the virtual host {}", args.name));
    session.output.print_json(&Changed { existed: !created, dry_run: args.dry_run })
}

async fn delete(session: &Session, args: VhostDelete) -> anyhow::Result<()> {
    let ask = |validate_only| {
        let request = DeleteVirtualHostRequest { virtual_host: args.name.clone(), validate_only };
        session.call(session.client.delete_virtual_host(request))
    };
    let what = |queue_count| format!("the virtual host {} with {}", args.name, counted(queue_count, "queue"));
    let mut queue_count = ask(true).await?.queue_count;
    let messages = messages_text(session, &args.name, Queues::All { count: queue_count });
    if args.dry_run {
        session.say(&format!("would delete {} and {}", what(queue_count), messages.await));
    } else {
        if !args.yes {
            let question = format!("Delete {} and {}, permanently?", what(queue_count), messages.await);
            session.confirm(&question, args.yes, "nothing was deleted")?;
        }
        queue_count = ask(false).await?.queue_count;
        session.say(&format!("deleted {}", what(queue_count)));
    }
    session.output.print_json(&AffectedQueues { queue_count, dry_run: args.dry_run })
}
