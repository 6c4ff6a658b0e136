//! Lets a client see the end of its connection on a network that drops large packets.

use mq_broker::Broker;
use socket2::SockRef;
use std::os::fd::AsFd;
use std::time::Duration;
use tokio::net::TcpStream;

/// Call this before a client's socket is dropped. If its data is stuck, the close becomes a reset, because an orderly close
/// would wait behind that data.
///
/// A reset is sent only once. If all packets are lost, the close therefore stays orderly, so that the system repeats it.
pub fn reset_if_stuck(broker: &Broker, socket: &TcpStream) {
    if broker.loses_large_packets() && mq_broker::platform().has_unacknowledged_data(socket.as_fd()) {
        // If this fails, the client's own timeout still applies.
        _ = SockRef::from(socket).set_linger(Some(Duration::ZERO));
    }
}
