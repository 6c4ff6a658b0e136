//! The options of a client. The endpoints are parameters of [`crate::Client::connect`].

use std::time::Duration;

use crate::{
    hooks::{HandlerHook, SendHook},
    security::{Credentials, Tls},
};

/// The address on which a broker listens by default.
pub const DEFAULT_ENDPOINT: &str = "127.0.0.1:9650";

const RESPONSE_BYTES_MAX_DEFAULT: usize = (16 << 20) + (64 << 10);

/// The options of a client. The defaults are the fastest for bulk on loopback and in a LAN, by measurement.
#[derive(Clone, Debug)]
pub struct Options {
    /// The client's name in the broker's logs and group descriptions (request metadata `mq-client-id`). Visible
    /// ASCII characters only.
    pub client_id: String,
    /// `None`: connections are not encrypted.
    pub tls: Option<Tls>,
    /// `None`: the client logs in with the certificate of `tls`, or not at all.
    pub credentials: Option<Credentials>,
    /// How long one endpoint may take to accept a connection before the next one is tried.
    pub connect_timeout: Duration,
    /// The time limit of a unary call, including retries.
    pub request_timeout: Duration,
    /// How long a broker may be silent before the client turns to another one, which leaves the outcome of its open
    /// requests unknown. A broker that is only slow answers the client's probes, and is waited for.
    pub silence_timeout: Duration,
    /// The largest response that is accepted, in bytes. Responses are larger than 4 MiB only for a single larger record
    /// or batch.
    pub response_bytes_max: usize,
    /// The largest HTTP/2 frame that the client receives, in bytes. HTTP/2's default of 16 KiB halves the throughput.
    pub frame_bytes_max: u32,
    /// HTTP/2 flow-control window of one stream, in bytes.
    pub stream_window_bytes: u32,
    /// HTTP/2 flow-control window of one connection, in bytes.
    pub connection_window_bytes: u32,
    /// A connection without traffic is pinged this often, and closed if the ping is not acknowledged within half of
    /// this time.
    pub keep_alive_interval: Duration,
    /// How often the client looks for changes of brokers, leaders, partitions and limits when no error suggests one.
    pub metadata_refresh_interval: Duration,
    /// Is called for each record that is sent.
    pub send_hook: Option<SendHook>,
    /// Wraps each run of a handler.
    pub handler_hook: Option<HandlerHook>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            client_id: "mq-client".to_owned(),
            tls: None,
            credentials: None,
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            silence_timeout: Duration::from_secs(2),
            response_bytes_max: RESPONSE_BYTES_MAX_DEFAULT,
            frame_bytes_max: 256 << 10,
            stream_window_bytes: 16 << 20,
            connection_window_bytes: 32 << 20,
            keep_alive_interval: Duration::from_secs(20),
            metadata_refresh_interval: Duration::from_secs(5),
            send_hook: None,
            handler_hook: None,
        }
    }
}
