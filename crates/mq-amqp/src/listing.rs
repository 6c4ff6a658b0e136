//! Shows operators the channels and consumers of a connection.
//!
//! The dispatcher owns these, and may be busy when an operator asks. So it leaves a copy in the broker's list of connections.

use crate::client::Client;
use mq_broker::{AmqpChannel, AmqpState};

/// Keeps the copy up to date. An idle connection makes no new one.
pub(crate) struct Listing {
    /// Whether a channel or a consumer may have changed since the last copy.
    pub(crate) is_outdated: bool,
    unacknowledged_count: usize,
}

impl Listing {
    /// The listing of a new connection.
    pub(crate) fn outdated() -> Listing {
        Listing { is_outdated: true, unacknowledged_count: 0 }
    }

    /// Makes a new copy if anything has changed.
    pub(crate) fn refresh(
        &mut self,
        client: &Client,
        unacknowledged_count: usize,
        channels: impl Iterator<Item = AmqpChannel>,
    ) {
        if !self.is_outdated && unacknowledged_count == self.unacknowledged_count {
            return;
        }
        *self = Listing { is_outdated: false, unacknowledged_count };

        client.connection.show_amqp(AmqpState {
            virtual_host: client.host.name().to_owned(),
            channels_max: client.negotiated.channels_max.into(),
            frame_bytes_max: client.negotiated.frame_bytes_max,
            heartbeat_seconds: client.negotiated.heartbeat.map_or(0, |interval| interval.as_secs() as u32),
            has_tls: client.listener.has_tls,
            local_address: client.listener.address.map(|address| address.to_string()).unwrap_or_default(),
            channels: channels.collect(),
        });
    }
}
