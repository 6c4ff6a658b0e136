//! Entry points for fuzzing the TLS handshake of the RocketMQ listeners.

use crate::{invalid_name, throwaway};
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

/// Edits a ClientHello as a listener does. If it was changed, returns what the transcript hash covers.
pub fn edit_hello(hello: &mut [u8]) -> Option<Vec<u8>> {
    invalid_name::hide_invalid_name(hello).then(|| invalid_name::restored(hello).into_owned())
}

/// Runs a handshake with a client that sends these bytes and then closes its side.
///
/// # Errors
/// Why the handshake has failed.
pub fn accept(sent: &[u8]) -> io::Result<()> {
    let config = throwaway::CONFIG.as_ref().expect("the system gives random numbers");
    let handshake = pin!(invalid_name::accept(config, tokio::io::join(sent, Vec::<u8>::new())));
    let Poll::Ready(outcome) = handshake.poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("the handshake waits for a client that has closed its side");
    };
    outcome.map(drop)
}
