//! Signal handling: SIGTERM and SIGINT stop the process cleanly, a second one ends it at once, SIGHUP is ignored.
//!
//! A test that is killed cannot signal the broker that it has started. Its pipes are closed nevertheless, so on request the end of
//! the standard input also stops the process.

use futures::future::OptionFuture;
use std::io;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// With the value 1, the end of the standard input stops the process.
const EXIT_WITH_STDIN: &str = "MQ_EXIT_WITH_STDIN";
/// The exit code after a second signal.
const FORCED_EXIT_CODE: i32 = 130;

/// Receives the signals that arrive after this was created.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
    end_of_input: Option<oneshot::Receiver<()>>,
}

impl Signals {
    /// Starts listening.
    ///
    /// # Errors
    /// The system refuses to install the handlers.
    pub(crate) fn listen() -> io::Result<Signals> {
        let exits_with_stdin = std::env::var_os(EXIT_WITH_STDIN).is_some_and(|value| value == "1");
        Ok(Signals {
            end_of_input: exits_with_stdin.then(watch_input).transpose()?,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for a signal to stop, and returns its name.
    pub(crate) async fn stop(&mut self) -> &'static str {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return "SIGTERM",
                _ = self.interrupt.recv() => return "SIGINT",
                Some(_) = OptionFuture::from(self.end_of_input.as_mut()) => {
                    self.end_of_input = None;
                    return "the end of stdin";
                }
                // SIGHUP means that the terminal is gone, or asks for a reload. Neither is a reason to stop.
                _ = self.hang_up.recv() => tracing::info!("SIGHUP is ignored; a changed configuration needs a restart"),
            }
        }
    }

    /// From now on the next signal to stop ends the process at once. No acknowledged record is lost by that.
    pub(crate) fn exit_at_next(mut self) {
        // A parent may close its pipe right after its signal.
        self.end_of_input = None;
        tokio::spawn(async move {
            let signal = self.stop().await;
            tracing::warn!(signal, "ending at once; what is not yet answered has an unknown outcome");
            std::process::exit(FORCED_EXIT_CODE);
        });
    }
}

/// Completes when the standard input ends or fails. The read blocks, so it has a thread that the exit does not wait for.
fn watch_input() -> io::Result<oneshot::Receiver<()>> {
    let (is_open, ended) = oneshot::channel();
    std::thread::Builder::new().name("stdin".to_owned()).spawn(move || {
        _ = io::copy(&mut io::stdin(), &mut io::sink());
        drop(is_open);
    })?;
    Ok(ended)
}
