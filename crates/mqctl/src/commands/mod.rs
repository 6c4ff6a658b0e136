//! One file per command. This one only dispatches to them.

mod acl;
mod auth;
pub mod bench;
mod bundle;
mod can_stop;
mod certs;
mod change;
mod cluster;
mod cluster_change;
mod connection;
mod consume;
mod disks;
mod exchange;
mod explain;
mod generate;
mod group;
mod group_change;
mod healthcheck;
mod log;
mod log_repair;
mod mirror;
mod partition;
mod partition_recover;
mod produce;
mod produce_input;
mod produce_tally;
mod profile;
mod queue;
mod queue_change;
mod queue_explain;
mod quota;
mod topic;
mod topic_alter;
mod topic_delete;
mod topic_trash;
mod topic_trim;
mod transaction;
mod user;
mod version;

use mq_client::v1::Mode;

use crate::{
    cli::{
        Cli, Command, Generate, Globals, OutputArgs, Topic, Trash,
        access::{Acl, Auth, Effect, Profile, Quota, Role, User},
        cluster::{Cluster, Explain, Partition},
        debug::Debugging,
        exchange::Exchange,
        group::Group,
        log::Log,
        queue::Queue,
    },
    exit::Exit,
    output::{Output, OutputFormat},
    session::Session,
};

/// Runs one command.
pub async fn run(cli: Cli) -> anyhow::Result<Exit> {
    let Cli { globals, format, command } = cli;
    let output = |leaf: OutputArgs| leaf.or(format);
    match command {
        Command::Topic(command) => topic(&globals, format, command).await,
        Command::Produce(args) => produce::run(&globals, output(args.output), args).await,
        Command::Consume(args) => {
            let output = Output { format: args.output.or(format).unwrap_or_default() };
            consume::run(&globals, output, args).await
        }
        Command::Group(command) => group(&globals, format, command).await,
        Command::Queue(command) => queue(&globals, format, command).await,
        Command::Transaction(command) => transaction::run(&globals, format, command).await,
        Command::Exchange(Exchange::List(args)) => {
            exchange::list(&Session::open(&globals, output(args.output)).await?, args).await
        }
        Command::Exchange(Exchange::Describe(args)) => {
            exchange::describe(&Session::open(&globals, output(args.output)).await?, args).await
        }
        Command::Connection(command) => connection::run(&globals, format, command).await,
        Command::Debug(Debugging::Bundle(args)) => bundle::run(&globals, output(args.output), args).await,
        Command::Cluster(command) => cluster(&globals, format, command).await,
        Command::Partition(command) => partition(&globals, format, command).await,
        Command::Explain(Explain::Partition(args)) => {
            explain::partition(&Session::open(&globals, output(args.output)).await?, args).await
        }
        Command::Explain(Explain::Group(args)) => {
            explain::group(&Session::open(&globals, output(args.output)).await?, &args.group).await
        }
        Command::Explain(Explain::Queue(args)) => {
            queue_explain::run(&Session::open(&globals, output(args.output)).await?, args).await
        }
        Command::Auth(command) => auth(&globals, format, command).await,
        Command::User(command) => user(&globals, format, command).await,
        Command::Role(command) => role(&globals, format, command).await,
        Command::Acl(command) => acl(&globals, format, command).await,
        Command::Quota(command) => quota(&globals, format, command).await,
        Command::Profile(Profile::Create(args)) => profile::create(&globals, args.name),
        Command::Profile(Profile::Use(args)) => profile::use_from_now_on(&globals, args.name),
        Command::Profile(Profile::List(args)) => profile::list(output(args)),
        Command::Profile(Profile::Delete(args)) => profile::delete(&globals, &args.name),
        Command::Generate(Generate::Certs(args)) => certs::run(&globals, &args),
        Command::Log(Log::Dump(args)) => log::dump(output(args.output), &args, globals.quiet),
        Command::Log(Log::Verify(args)) => log::verify(output(args.output), &args, globals.quiet),
        Command::Log(Log::Repair(args)) => log_repair::run(output(args.output), &args, globals.quiet),
        Command::Mirror(args) => {
            mirror::run(&Session::open(&globals, output(args.output)).await?, &args).await
        }
        Command::Bench(command) => bench::run(&globals, format, command).await,
        Command::Generate(Generate::Completion { shell }) => generate::completion(shell),
        Command::Generate(Generate::Man { dir }) => generate::man_pages(&dir),
        Command::Healthcheck(args) => healthcheck::run(&globals, output(args.output), args).await,
        Command::Version(args) => version::run(output(args.output)),
    }
}

async fn topic(globals: &Globals, before: Option<OutputFormat>, command: Topic) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Topic::Create(args) => topic::create(&open(args.output).await?, args).await,
        Topic::List(args) => topic::list(&open(args.output).await?, args).await,
        Topic::Describe(args) => topic::describe(&open(args.output).await?, args).await,
        Topic::Alter(args) => topic_alter::run(&open(args.output).await?, args).await,
        Topic::Delete(args) => topic_delete::run(&open(args.output).await?, args).await,
        Topic::Trim(args) => topic_trim::run(&open(args.output).await?, args).await,
        Topic::Trash(Trash::List(args)) => topic_trash::list(&open(args.output).await?).await,
        Topic::Trash(Trash::Restore(args)) => {
            topic_trash::restore(&open(args.output).await?, &args.topic).await
        }
        Topic::Trash(Trash::Purge(args)) => topic_trash::purge(&open(args.output).await?, args).await,
    }
}

async fn group(globals: &Globals, before: Option<OutputFormat>, command: Group) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Group::List(args) => group::list(&open(args.output).await?, args).await,
        Group::Describe(args) => group::describe(&open(args.output).await?, &args.group).await,
        Group::History(args) => group::history(&open(args.output).await?, args).await,
        Group::Seek(args) => group_change::seek(&open(args.change.output).await?, args).await,
        Group::Undo(args) => group_change::undo(&open(args.output).await?, args).await,
        Group::RemoveMember(args) => {
            group_change::remove_member(&open(args.change.output).await?, args).await
        }
        Group::Delete(args) => group_change::delete(&open(args.change.output).await?, args).await,
    }
}

async fn queue(globals: &Globals, before: Option<OutputFormat>, command: Queue) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Queue::List(args) => queue::list(&open(args.output).await?, args).await,
        Queue::Describe(args) => queue::describe(&open(args.output).await?, args).await,
        Queue::Peek(args) => queue::peek(&open(args.queue.output).await?, args).await,
        Queue::Alter(args) => queue_change::alter(&open(args.queue.output).await?, args).await,
        Queue::Redrive(args) => queue_change::redrive(&open(args.queue.output).await?, args).await,
        Queue::TakeOver(args) => queue_change::take_over(&open(args.output).await?, args).await,
        Queue::Cancel(args) => queue_change::cancel(&open(args.queue.output).await?, args).await,
        Queue::Purge(args) => queue_change::purge(&open(args.delete.queue.output).await?, args).await,
        Queue::Delete(args) => queue_change::delete(&open(args.queue.output).await?, args).await,
    }
}

async fn cluster(globals: &Globals, before: Option<OutputFormat>, command: Cluster) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Cluster::Info(args) => cluster::info(&open(args.output).await?).await,
        Cluster::Brokers(args) => cluster::brokers(&open(args.output).await?).await,
        Cluster::Disks(args) => disks::run(&open(args.output).await?, args).await,
        Cluster::Health(args) => cluster::health(&open(args.output).await?, args.watch).await,
        Cluster::CanStop(args) => can_stop::run(&open(args.output).await?, args).await,
        Cluster::Drain(args) => cluster_change::drain(&open(args.change.output).await?, args).await,
        Cluster::Undrain(args) => cluster_change::undrain(&open(args.output).await?, args).await,
        Cluster::Remove(args) => cluster_change::remove(&open(args.change.output).await?, args).await,
        Cluster::Rebalance(args) => cluster_change::rebalance(&open(args.output).await?, args).await,
        Cluster::RaiseLevel(args) => cluster_change::raise_level(&open(args.output).await?, args).await,
    }
}

async fn partition(
    globals: &Globals,
    before: Option<OutputFormat>,
    command: Partition,
) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Partition::List(args) => partition::list(&open(args.output).await?, args).await,
        Partition::Move(args) => partition::move_replicas(&open(args.change.output).await?, args).await,
        Partition::Recover(args) => partition_recover::run(&open(args.output).await?, args).await,
        Partition::Transfer(args) => partition::transfer(&open(args.output).await?, args).await,
    }
}

async fn auth(globals: &Globals, before: Option<OutputFormat>, command: Auth) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Auth::Status(output) => auth::status(&open(output).await?).await,
        Auth::Enforce(change) => auth::set_mode(&open(change.output).await?, Mode::Enforce, change).await,
        Auth::Observe(change) => auth::set_mode(&open(change.output).await?, Mode::Observe, change).await,
        Auth::Open(change) => auth::set_mode(&open(change.output).await?, Mode::Open, change).await,
    }
}

async fn user(globals: &Globals, before: Option<OutputFormat>, command: User) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        User::Create(args) => user::create(&open(args.user.change.output).await?, args).await,
        User::List(output) => user::list(&open(output).await?).await,
        User::Alter(args) => user::alter(&open(args.user.change.output).await?, args).await,
        User::Delete(args) => user::delete(&open(args.of.change.output).await?, &args).await,
    }
}

async fn role(globals: &Globals, before: Option<OutputFormat>, command: Role) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Role::Create(args) => user::create_role(&open(args.change.output).await?, args).await,
        Role::List(output) => user::list_roles(&open(output).await?).await,
        Role::Delete(args) => user::delete_role(&open(args.of.change.output).await?, &args).await,
    }
}

async fn acl(globals: &Globals, before: Option<OutputFormat>, command: Acl) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Acl::Allow(rules) => acl::add(&open(rules.change.output).await?, Effect::Allow, &rules).await,
        Acl::Deny(rules) => acl::add(&open(rules.change.output).await?, Effect::Deny, &rules).await,
        Acl::Remove { effect, rules } => acl::remove(&open(rules.change.output).await?, effect, &rules).await,
        Acl::List { subject, output } => acl::list(&open(output).await?, subject).await,
        Acl::Explain(args) => acl::explain(&open(args.output).await?, args).await,
    }
}

async fn quota(globals: &Globals, before: Option<OutputFormat>, command: Quota) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Quota::Set(args) => quota::set(&open(args.change.output).await?, args).await,
        Quota::List(output) => quota::list(&open(output).await?).await,
        Quota::Remove(args) => quota::remove(&open(args.change.output).await?, args).await,
    }
}
