//! One file per command. This one only dispatches to them.

pub mod bench;
mod change;
mod cluster;
mod cluster_change;
mod completion;
mod consume;
mod explain;
mod group;
mod group_change;
mod healthcheck;
mod log;
mod log_repair;
mod partition;
mod produce;
mod produce_tally;
mod topic;
mod topic_alter;
mod topic_delete;
mod topic_trash;
mod topic_trim;
mod version;

use crate::{
    cli::{
        Cli, Command, Generate, Globals, OutputArgs, Topic, Trash,
        cluster::{Cluster, Explain, Partition},
        group::Group,
        log::Log,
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
        Command::Cluster(command) => cluster(&globals, format, command).await,
        Command::Partition(command) => partition(&globals, format, command).await,
        Command::Explain(Explain::Partition(args)) => {
            explain::partition(&Session::open(&globals, output(args.output)).await?, args).await
        }
        Command::Explain(Explain::Group(args)) => {
            explain::group(&Session::open(&globals, output(args.output)).await?, &args.group).await
        }
        Command::Log(Log::Dump(args)) => log::dump(output(args.output), &args, globals.quiet),
        Command::Log(Log::Verify(args)) => log::verify(output(args.output), &args, globals.quiet),
        Command::Log(Log::Repair(args)) => log_repair::run(output(args.output), &args, globals.quiet),
        Command::Bench(command) => bench::run(&globals, format, command).await,
        Command::Generate(Generate::Completion { shell }) => completion::run(shell),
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

async fn cluster(globals: &Globals, before: Option<OutputFormat>, command: Cluster) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Cluster::Info(args) => cluster::info(&open(args.output).await?).await,
        Cluster::Brokers(args) => cluster::brokers(&open(args.output).await?).await,
        Cluster::Health(args) => cluster::health(&open(args.output).await?, args.watch).await,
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
        Partition::Transfer(args) => partition::transfer(&open(args.output).await?, args).await,
    }
}
