//! One file per command. This one only dispatches to them.

mod acl;
mod amqp_backlog;
mod auth;
mod backup;
mod backup_read;
mod backup_restore;
pub mod bench;
mod bundle;
mod ca_rotation;
mod can_stop;
mod certs;
mod change;
mod cluster;
mod cluster_change;
mod connection;
mod consume;
mod definitions;
mod definitions_source;
mod deletions;
mod disks;
mod exchange;
mod exchange_change;
mod explain;
mod generate;
mod group;
mod group_change;
mod half;
mod healthcheck;
mod job;
mod job_status;
mod key;
mod log;
mod log_names;
mod log_records;
mod log_repair;
mod mirror;
mod partition;
mod partition_recover;
mod policy;
mod produce;
mod produce_input;
mod produce_keyed;
mod produce_tally;
mod profile;
mod queue;
mod queue_change;
mod queue_explain;
mod queue_pause;
mod queue_reasons;
mod quota;
mod schedule;
mod schedule_change;
mod search;
mod standby;
mod state;
mod stats;
mod store;
mod topic;
mod topic_alter;
mod topic_defaults;
mod topic_delete;
mod topic_trash;
mod topic_trim;
mod transaction;
mod user;
mod version;
mod vhost;

use mq_client::v1::Mode;

use crate::{
    cli::{
        Cli, Command, Generate, Topic, Trash,
        access::{Acl, Auth, Effect, Profile, Quota, Role, User},
        cluster::{Cluster, Explain, Partition},
        debug::Debugging,
        exchange::Exchange,
        group::Group,
        log::Log,
        queue::Queue,
        schedule::Schedule,
    },
    exit::Exit,
    output::Output,
    session::Session,
};

/// Runs one command. A command returns an exit code only if it has others than those of success and of its error.
pub async fn run(cli: Cli, output: Output) -> anyhow::Result<Exit> {
    let Cli { globals, command, .. } = cli;
    let open = || Session::open(&globals, output);
    match command {
        Command::Topic(command) => return topic(&open().await?, command).await,
        Command::Produce(args) => return produce::run(&globals, output, args).await,
        Command::Consume(args) => return consume::run(&globals, output, args).await,
        Command::Search(args) => return search::run(&globals, output, args).await,
        Command::Stats(command) => stats::run(&open().await?, command).await?,
        Command::Group(command) => group(&open().await?, command).await?,
        Command::Queue(command) => queue(&open().await?, command).await?,
        Command::Job(command) => return job::run(&open().await?, command).await,
        Command::Schedule(command) => schedule(&open().await?, command).await?,
        Command::Backup(command) => return backup::run(&globals, output, command).await,
        Command::Standby(command) => standby::run(&open().await?, command).await?,
        Command::Store(command) => store::run(&open().await?, command).await?,
        Command::Half(command) => half::run(&open().await?, command).await?,
        Command::Key(command) => key::run(&open().await?, command).await?,
        Command::Transaction(command) => transaction::run(&open().await?, command).await?,
        Command::Exchange(command) => exchange(&open().await?, command).await?,
        Command::Vhost(command) => vhost::run(&open().await?, command).await?,
        Command::Policy(command) => policy::run(&open().await?, command).await?,
        Command::Apply(args) => return state::apply(&open().await?, &args).await,
        Command::Export(args) => state::export(&open().await?, args).await?,
        Command::Definitions(command) => return definitions::run(&open().await?, command).await,
        Command::Connection(command) => return connection::run(&open().await?, command).await,
        Command::Debug(Debugging::Bundle { file, timeout, .. }) => {
            return bundle::run(&globals, output, file, timeout).await;
        }
        Command::Cluster(command) => return cluster(&open().await?, command).await,
        Command::Partition(command) => partition(&open().await?, command).await?,
        Command::Explain(Explain::Partition { partition, .. }) => {
            return explain::partition(&open().await?, partition).await;
        }
        Command::Explain(Explain::Group(args)) => return explain::group(&open().await?, &args.group).await,
        Command::Explain(Explain::Queue(args)) => return queue_explain::run(&open().await?, args).await,
        Command::Auth(command) => auth(&open().await?, command).await?,
        Command::User(command) => user(&open().await?, command).await?,
        Command::Role(command) => role(&open().await?, command).await?,
        Command::Acl(command) => acl(&open().await?, command).await?,
        Command::Quota(command) => quota(&open().await?, command).await?,
        Command::Profile(Profile::Create(args)) => profile::create(&globals, args.name)?,
        Command::Profile(Profile::Use(args)) => profile::use_from_now_on(&globals, args.name)?,
        Command::Profile(Profile::List(_)) => profile::list(output)?,
        Command::Profile(Profile::Delete(args)) => profile::delete(&globals, &args.name)?,
        Command::Generate(Generate::Certs(args)) => match args.rotate_ca {
            Some(step) => ca_rotation::run(&globals, &args.dir, step)?,
            None => certs::run(&globals, &args)?,
        },
        Command::Log(Log::Dump(args)) if args.records => return log_records::run(&globals, &args),
        Command::Log(Log::Dump(args)) => return log::dump(&globals, output, &args.logs),
        Command::Log(Log::Verify(args)) => return log::verify(&globals, output, &args),
        Command::Log(Log::Repair(args)) => return log_repair::run(&globals, output, &args),
        Command::Mirror(args) => return mirror::run(&open().await?, &args).await,
        Command::Bench(command) => return bench::run(&open().await?, command).await,
        Command::Generate(Generate::Completion { shell }) => generate::completion(shell)?,
        Command::Generate(Generate::Man { dir }) => generate::man_pages(&dir)?,
        Command::Healthcheck { timeout, .. } => return healthcheck::run(&globals, output, timeout).await,
        Command::Version(_) => version::run(output)?,
    }
    Ok(Exit::Ok)
}

async fn topic(session: &Session, command: Topic) -> anyhow::Result<Exit> {
    match command {
        Topic::Create(args) => topic::create(session, args).await?,
        Topic::List { pattern, .. } => topic::list(session, pattern).await?,
        Topic::Describe { topics, .. } => topic::describe(session, topics).await?,
        Topic::Alter(args) => topic_alter::run(session, args).await?,
        Topic::Defaults(args) => topic_defaults::run(session, args).await?,
        Topic::Delete(args) => topic_delete::run(session, args).await?,
        Topic::Trim(args) => return topic_trim::run(session, args).await,
        Topic::Trash(Trash::List(_)) => topic_trash::list(session).await?,
        Topic::Trash(Trash::Restore { topic, .. }) => topic_trash::restore(session, &topic).await?,
        Topic::Trash(Trash::Purge(args)) => topic_trash::purge(session, args).await?,
    }
    Ok(Exit::Ok)
}

async fn group(session: &Session, command: Group) -> anyhow::Result<()> {
    match command {
        Group::List { pattern, .. } => group::list(session, pattern).await,
        Group::Describe(args) => group::describe(session, &args.group).await,
        Group::History(args) => group::history(session, args).await,
        Group::Seek(args) => group_change::seek(session, args).await,
        Group::Undo { change, if_version } => group_change::undo(session, change, if_version).await,
        Group::RemoveMember { change, member } => group_change::remove_member(session, change, member).await,
        Group::Delete { change, yes } => group_change::delete(session, change, yes).await,
    }
}

async fn queue(session: &Session, command: Queue) -> anyhow::Result<()> {
    match command {
        Queue::List { topic, .. } => queue::list(session, topic).await,
        Queue::Describe(args) => queue::describe(session, args).await,
        Queue::Peek(args) => queue::peek(session, args).await,
        Queue::Reasons(args) => queue_reasons::run(session, args).await,
        Queue::Alter(args) => queue_change::alter(session, args).await,
        Queue::Pause(args) => queue_pause::pause(session, args).await,
        Queue::Resume(args) => queue_pause::resume(session, args).await,
        Queue::Redrive(args) => queue_change::redrive(session, args).await,
        Queue::Release(args) => queue_change::release(session, args).await,
        Queue::TakeOver(args) => queue_change::take_over(session, args).await,
        Queue::Cancel(args) => queue_change::cancel(session, args).await,
        Queue::Recall(args) => queue_change::recall(session, args).await,
        Queue::Purge(args) => queue_change::purge(session, args).await,
        Queue::Delete(args) => queue_change::delete(session, args).await,
        Queue::Declare(args) => exchange_change::declare_queue(session, args).await,
        Queue::Undeclare(args) => exchange_change::undeclare_queue(session, args).await,
    }
}

async fn schedule(session: &Session, command: Schedule) -> anyhow::Result<()> {
    match command {
        Schedule::Set(args) => schedule_change::set(session, args).await,
        Schedule::List { topic, .. } => schedule::list(session, topic).await,
        Schedule::Describe(args) => schedule::describe(session, &args.name).await,
        Schedule::Pause(args) => schedule_change::pause(session, &args.name).await,
        Schedule::Resume(args) => schedule_change::resume(session, &args.name).await,
        Schedule::Run(args) => schedule_change::run_now(session, &args.name).await,
        Schedule::Delete(args) => schedule_change::delete(session, args).await,
    }
}

async fn exchange(session: &Session, command: Exchange) -> anyhow::Result<()> {
    match command {
        Exchange::List { vhost, .. } => exchange::list(session, vhost).await,
        Exchange::Describe(args) => exchange::describe(session, args).await,
        Exchange::Create(args) => exchange_change::create(session, args).await,
        Exchange::Delete(args) => exchange_change::delete(session, args).await,
        Exchange::Bind(args) => exchange_change::set_binding(session, args, true).await,
        Exchange::Unbind(args) => exchange_change::set_binding(session, args, false).await,
        Exchange::Publish(args) => exchange_change::publish(session, args).await,
    }
}

async fn cluster(session: &Session, command: Cluster) -> anyhow::Result<Exit> {
    match command {
        Cluster::Info(_) => cluster::info(session).await?,
        Cluster::Brokers(_) => cluster::brokers(session).await?,
        Cluster::Disks(args) => disks::run(session, args).await?,
        Cluster::Health { watch, .. } => return cluster::health(session, watch).await,
        Cluster::CanStop { broker, delay, wait, hold_while_resolves, .. } => {
            return can_stop::run(session, broker, delay, wait, hold_while_resolves.as_deref()).await;
        }
        Cluster::Drain(args) => cluster_change::drain(session, args).await?,
        Cluster::Undrain(args) => cluster_change::undrain(session, args).await?,
        Cluster::Remove(args) => cluster_change::remove(session, args).await?,
        Cluster::Rebalance(args) => cluster_change::rebalance(session, args).await?,
        Cluster::RaiseLevel(args) => cluster_change::raise_level(session, args).await?,
    }
    Ok(Exit::Ok)
}

async fn partition(session: &Session, command: Partition) -> anyhow::Result<()> {
    match command {
        Partition::List(args) => partition::list(session, args).await,
        Partition::Move(args) => partition::move_replicas(session, args).await,
        Partition::Recover(args) => partition_recover::run(session, args).await,
        Partition::Transfer(args) => partition::transfer(session, args).await,
    }
}

async fn auth(session: &Session, command: Auth) -> anyhow::Result<()> {
    match command {
        Auth::Status(_) => auth::status(session).await,
        Auth::Enforce(change) => auth::set_mode(session, Mode::Enforce, change).await,
        Auth::Observe(change) => auth::set_mode(session, Mode::Observe, change).await,
        Auth::Open(change) => auth::set_mode(session, Mode::Open, change).await,
    }
}

async fn user(session: &Session, command: User) -> anyhow::Result<()> {
    match command {
        User::Create(args) => user::create(session, args).await,
        User::List(_) => user::list(session).await,
        User::Alter(args) => user::alter(session, args).await,
        User::Delete(args) => user::delete(session, &args).await,
    }
}

async fn role(session: &Session, command: Role) -> anyhow::Result<()> {
    match command {
        Role::Create(args) => user::create_role(session, args).await,
        Role::List(_) => user::list_roles(session).await,
        Role::Delete(args) => user::delete_role(session, &args).await,
    }
}

async fn acl(session: &Session, command: Acl) -> anyhow::Result<()> {
    match command {
        Acl::Allow(rules) => acl::add(session, Effect::Allow, &rules).await,
        Acl::Deny(rules) => acl::add(session, Effect::Deny, &rules).await,
        Acl::Remove { effect, rules } => acl::remove(session, effect, &rules).await,
        Acl::List { subject, .. } => acl::list(session, subject).await,
        Acl::Explain(args) => acl::explain(session, args).await,
    }
}

async fn quota(session: &Session, command: Quota) -> anyhow::Result<()> {
    match command {
        Quota::Set(args) => quota::set(session, args).await,
        Quota::List(_) => quota::list(session).await,
        Quota::Remove(args) => quota::remove(session, args).await,
    }
}
