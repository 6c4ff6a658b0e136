//! How long the result of a handshake between brokers holds. TLS checks a certificate only once, and these
//! connections last for months.

use crate::certificate::Certificate;
use crate::tls::Stream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// What the acceptance of a peer rests on.
pub struct Trust {
    changes: Arc<AtomicU64>,
    changes_at_handshake: u64,
    expires_at: Option<SystemTime>,
}

impl Trust {
    pub(crate) fn new(changes: &Arc<AtomicU64>) -> Trust {
        let changes_at_handshake = changes.load(Ordering::SeqCst);
        Trust { changes: Arc::clone(changes), changes_at_handshake, expires_at: None }
    }

    /// Limits this to the life of the certificates that the peer has shown. `None`: the connection has no TLS.
    pub fn in_peer_of(self, stream: &Stream) -> Option<Trust> {
        let Stream::Right(stream) = stream else { return None };
        let mut expiries = stream.get_ref().1.peer_certificates()?.iter().map(|der| {
            let at_ms = Certificate::parse(der).map_or(0, |parsed| parsed.expires_at_ms);
            UNIX_EPOCH + Duration::from_millis(at_ms.try_into().unwrap_or(0))
        });
        let own = expiries.next();
        // The handshake has not used an intermediate that has expired. Counting it would end every connection at once.
        let intermediates = expiries.filter(|at| *at > SystemTime::now());
        Some(Trust { expires_at: intermediates.chain(own).min(), ..self })
    }

    /// Checks that the connection may still be used.
    ///
    /// # Errors
    /// Why a new handshake must judge the peer.
    pub fn check(&self) -> Result<(), &'static str> {
        if self.changes.load(Ordering::SeqCst) != self.changes_at_handshake {
            return Err("the trusted CAs or the cluster's name have changed");
        }
        match self.expires_at.is_some_and(|at| at <= SystemTime::now()) {
            true => Err("the peer's certificate has expired"),
            false => Ok(()),
        }
    }
}
