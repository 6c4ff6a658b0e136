//! Bounded waits for a broker: sockets with a timeout, and repeated attempts.

use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// Ends the wait for an answer that never comes. A busy machine delays none for so long.
pub(super) const WAIT_LIMIT: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_millis(3);
const PAUSE_MAX: Duration = Duration::from_millis(100);

pub(super) fn connect(address: SocketAddr) -> TcpStream {
    let socket = TcpStream::connect_timeout(&address, WAIT_LIMIT).expect("the port is open");
    socket.set_nodelay(true).expect("the socket is open");
    socket.set_read_timeout(Some(WAIT_LIMIT)).expect("the socket is open");
    socket.set_write_timeout(Some(WAIT_LIMIT)).expect("the socket is open");
    socket
}

/// Repeats `is_done` with growing pauses, until it is true or `limit` has passed. The caller judges the last attempt.
#[expect(clippy::disallowed_methods, reason = "a broker announces neither a changed count nor a new leader")]
pub(super) fn poll(limit: Duration, mut is_done: impl FnMut() -> bool) {
    let begun = Instant::now();
    let mut pause = PAUSE_MIN;
    while !is_done() && begun.elapsed() < limit {
        std::thread::sleep(pause);
        pause = PAUSE_MAX.min(2 * pause);
    }
}
