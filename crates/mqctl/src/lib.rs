//! The command line client `mqctl`, as a library so that tests can reach formats, ranges and JSON shapes.
//!
//! [`cli`] is the whole command tree; [`commands`] has one file per command. Data goes to stdout, all messages to
//! stderr. The program ends without an error when the reader of stdout goes away.

#[allow(missing_docs, reason = "a flattened field has the doc of its type")]
pub mod cli;
mod coalescer;
pub mod commands;
pub mod exit;
pub mod input_format;
pub mod json;
pub mod json_input;
pub mod kafka;
pub mod mirror;
pub mod output;
pub mod profile;
pub mod queue_headers;
pub mod record_format;
pub mod rule;
pub mod session;
mod starting;
mod table;
mod target;
pub mod text_input;

pub use mq_notation::{offset_range, time};
pub use mqctl_args::{endpoint, suggest, units};

use std::{io, process::ExitCode};

use clap::{ArgMatches, CommandFactory, FromArgMatches};
use mq_client::{ClientError, v1::ErrorReason};

use crate::{
    cli::{Cli, Command},
    exit::{Declined, Exit, Incomplete, UsageError},
    output::{Output, OutputFormat, print_message},
    session::ErrorWithHint,
};

/// Parses the arguments, runs the command, and returns the exit code.
pub fn main() -> ExitCode {
    let matches =
        Cli::command().try_get_matches().unwrap_or_else(|error| cli::habits::with_tip(error).exit());
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let output = Output { format: output_format(&matches).unwrap_or_default() };
    // `consume` prints records to stdout. An error in JSON would look like one of them.
    let answers_json = output.is_json() && !matches!(cli.command, Command::Consume(_));
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    runtime.worker_threads(match &cli.command {
        // A second thread for one connection only moves the records between the caches of two cores.
        Command::Bench(cli::bench::Bench::Consume(args)) => cores.min(args.connections.into()),
        Command::Bench(_) => cores,
        _ => 2,
    });
    let runtime = match runtime.enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            print_message(&format!("mqctl: could not start: {error}"));
            return Exit::Error.into();
        }
    };
    let globals = cli.globals.clone();
    let ended = runtime.block_on(commands::run(cli, output));
    // A thread may still be blocked reading stdin; do not wait for it.
    runtime.shutdown_background();
    match ended {
        Ok(exit) => exit.into(),
        Err(error) if is_broken_pipe(&error) => Exit::Ok.into(),
        Err(error) if error.is::<Declined>() => Exit::Error.into(),
        Err(error) => {
            print_message(&format!("mqctl: {error:#}"));
            if let Some(hint) = hint(&error, &globals) {
                print_message(&hint);
            }
            if answers_json && !error.is::<Incomplete>() {
                // The error is on stderr already, so a failure to print it on stdout is ignored.
                let _ = output.print_json(&failure(&error));
            }
            Exit::of(&error).into()
        }
    }
}

/// The output format given after the command, else the one given before it.
fn output_format(matches: &ArgMatches) -> Option<OutputFormat> {
    let after = matches.subcommand().and_then(|(_, matches)| output_format(matches));
    let given = |id| matches.try_get_one::<OutputFormat>(id).ok().flatten().copied();
    after.or_else(|| given("leaf_output")).or_else(|| given("format"))
}

fn failure(error: &anyhow::Error) -> json::Failure {
    json::Failure { error: format!("{error:#}"), reason: reason(error) }
}

/// One word for an error, for scripts.
fn reason(error: &anyhow::Error) -> &'static str {
    let refused = error.downcast_ref::<ErrorWithHint>().map(|with_hint| &with_hint.error);
    match refused.or_else(|| error.downcast_ref()) {
        Some(error) => ClientError::name(error),
        None if error.is::<UsageError>() => "USAGE",
        None => "FAILED",
    }
}

/// What to check when the other side does not speak our protocol, or does not let us in.
fn hint(error: &anyhow::Error, globals: &cli::Globals) -> Option<String> {
    match error.downcast_ref()? {
        ClientError::Transport { .. } if globals.connection.cert_dir.is_some() => Some(
            "the broker may have refused the certificate: has it expired, or was it issued by another CA?"
                .to_owned(),
        ),
        ClientError::BadTls { cause } => mq_tls::advice_for(cause).map(str::to_owned),
        ClientError::Unreachable { .. } if globals.local.is_some() => Some(
            "--local requires the data directory of a running broker, and the permissions of its OS user"
                .to_owned(),
        ),
        ClientError::Refused(failure) if failure.reason == ErrorReason::Forbidden => {
            Some("mqctl acl explain shows an administrator which rule decides".to_owned())
        }
        ClientError::Transport { endpoint, .. } => Some(format!(
            "is mqd running there, and is {endpoint} its gRPC address, not its admin or peer address?"
        )),
        ClientError::Refused(failure) if failure.reason == ErrorReason::Unauthenticated => {
            Some(target::login_hint(globals))
        }
        _ => None,
    }
}

/// Whether the reader of stdout has gone away, as in `mqctl consume … | head`. That is no error.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    causes.map(io::Error::kind).any(|kind| kind == io::ErrorKind::BrokenPipe)
}
