//! Decides when the records that a member or a worker has printed may be committed or acknowledged.
//!
//! A write to a pipe succeeds as soon as the kernel has buffered it, and most readers fill a buffer of their own before
//! they handle the first line. So even an empty pipe does not show which of several records the reader has taken, and a
//! reader that fails would lose them all. A pipe therefore gets a single record, unless the user accepts that loss.

use std::{
    fs::File,
    io,
    os::{fd::AsFd, unix::fs::FileTypeExt},
    time::Duration,
};

use anyhow::Context;
use rustix::io::ioctl_fionread;
use tokio::time::{Instant, sleep};

use crate::{
    cli::Consume,
    exit::{Exit, usage},
    output::NOT_PRINTED,
    session::{Session, WAIT_REPORT_DELAY},
};

/// How often a pipe is checked for unread bytes. No event tells a writer that its pipe has become empty.
const UNREAD_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The kind of file that stdout is connected to.
pub(super) enum Destination {
    /// A terminal or another device, or anything with `--auto-ack`. A record has arrived once it is written.
    Immediate,
    /// A record has arrived once it is synced, or a power cut would lose it.
    File(File),
    /// The only record has arrived once the reader has read all of it.
    Pipe(File),
}

impl Destination {
    /// Fails if there is no way to tell which records have arrived.
    pub(super) fn of_stdout(args: &Consume) -> anyhow::Result<Destination> {
        if args.auto_ack {
            return Ok(Destination::Immediate);
        }

        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned().context(NOT_PRINTED)?);
        let kind = stdout.metadata().context(NOT_PRINTED)?.file_type();
        if kind.is_file() {
            return Ok(Destination::File(stdout));
        }
        if !kind.is_fifo() && !kind.is_socket() {
            return Ok(Destination::Immediate);
        }

        // Other systems report the unread bytes of a pipe only to its reader.
        let shows_unread_bytes = kind.is_fifo() && std::env::consts::OS == "linux";
        if shows_unread_bytes && args.count == Some(1) {
            return Ok(Destination::Pipe(stdout));
        }

        let name = if kind.is_fifo() { "pipe" } else { "socket" };
        let settled = if args.queue.is_some() { "acknowledged" } else { "committed" };
        let single = if shows_unread_bytes { "take one record with -n 1, " } else { "" };
        Err(usage(format!(
            "stdout is a {name}, so records would be {settled} before its reader has processed them, and lost if it \
             stops: run a command for each record with --exec COMMAND, {single}redirect to a file, or accept that risk \
             with --auto-ack"
        )))
    }

    /// Waits until all that was written has arrived, and returns `None`. Returns the exit code of `stopped` instead if that
    /// ends while a pipe has unread bytes.
    pub(super) async fn wait_for_arrival(
        &self,
        session: &Session,
        stopped: impl Future<Output = anyhow::Result<Exit>>,
    ) -> anyhow::Result<Option<Exit>> {
        match self {
            Destination::Immediate => Ok(None),
            Destination::File(file) => file.sync_data().context(NOT_PRINTED).map(|()| None),
            Destination::Pipe(pipe) => {
                let exit = tokio::select! {
                    emptied = until_empty(session, pipe) => return emptied.context(NOT_PRINTED).map(|()| None),
                    exit = stopped => exit?,
                };
                // A reader may take the record and close the pipe between two checks.
                let unread_bytes = ioctl_fionread(pipe).context(NOT_PRINTED)?;
                Ok((unread_bytes > 0).then_some(exit))
            }
        }
    }
}

async fn until_empty(session: &Session, pipe: &File) -> io::Result<()> {
    let mut report_at = Some(Instant::now() + WAIT_REPORT_DELAY);
    while ioctl_fionread(pipe)? > 0 {
        if report_at.take_if(|at| *at <= Instant::now()).is_some() {
            session.say("still waiting: the reader of stdout has not read the record; --auto-ack does not wait for it");
        }
        sleep(UNREAD_CHECK_INTERVAL).await;
    }
    Ok(())
}
