//! One connection to a Kafka broker, with one request at a time.

use std::time::Duration;

use bytes::Bytes;
use mq_kafka_wire::{Request, api_versions, fetch, read_response, write_request};
use mq_tls::Stream;
use tokio::{
    io::{self, AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, lookup_host},
    time::{Instant, timeout},
};

use super::{KafkaError, Security, check};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: u32 = 256 << 20;
/// The version of Fetch that came with Kafka 2.1.
const FETCH_VERSION_MIN: i16 = 10;

/// After an error a connection must be dropped: a response may still be on its way.
pub(super) struct Connection {
    address: String,
    stream: Stream,
    versions: Vec<api_versions::ApiVersion>,
    correlation_id: i32,
    /// When half of the login's lifetime is over. Kafka closes a connection whose login has expired.
    renew_at: Option<Instant>,
}

impl Connection {
    /// Connects, asks the broker for its versions, and logs in.
    pub(super) async fn open(address: &str, security: &Security) -> Result<Connection, KafkaError> {
        // One dead name server would use up the time for connecting.
        let resolved = Vec::from_iter(within(REQUEST_TIMEOUT, address, lookup_host(address)).await?);
        let connecting = async {
            let socket = TcpStream::connect(&resolved[..]).await?;
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
            match &security.tls {
                Some(tls) => tls.connect(host, socket).await,
                None => Ok(Stream::Left(socket)),
            }
        };
        let mut connection = Connection {
            address: address.to_owned(),
            stream: within(CONNECT_TIMEOUT, address, connecting).await?,
            versions: Vec::new(),
            correlation_id: 0,
            renew_at: None,
        };
        // Every Kafka answers version 0, and the later ones add nothing that is needed here.
        let response = connection.exchange(0, &api_versions::Request::default()).await?;
        check(response.error_code, address)?;
        connection.versions = response.api_keys;
        if !connection
            .versions
            .iter()
            .any(|api| api.api_key == fetch::KEY && api.max_version >= FETCH_VERSION_MIN)
        {
            return Err(KafkaError::Failed(format!("the broker at {address} is older than Kafka 2.1")));
        }
        if let Some(login) = &security.login {
            let lifetime = login.log_in(&mut connection).await?;
            connection.renew_at = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime / 2));
        }
        Ok(connection)
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Whether the login will hold for another request.
    pub(super) fn is_fresh(&self) -> bool {
        self.renew_at.is_none_or(|renew_at| Instant::now() < renew_at)
    }

    /// Sends a request in the broker's highest version up to `version_max`, and returns the response.
    pub(super) async fn call<R: Request>(
        &mut self,
        version_max: i16,
        request: &R,
    ) -> Result<R::Response, KafkaError> {
        let served = self.versions.iter().find(|api| api.api_key == R::API.key);
        let version =
            served.filter(|api| api.min_version <= version_max).map(|api| api.max_version.min(version_max));
        match version.filter(|version| R::API.versions.contains(version)) {
            Some(version) => self.exchange(version, request).await,
            None => {
                let (address, api) = (&self.address, R::API.name);
                Err(KafkaError::Failed(format!(
                    "the broker at {address} supports no version of {api} that mqctl supports"
                )))
            }
        }
    }

    async fn exchange<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response, KafkaError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let mut frame = write_request(version, self.correlation_id, "mqctl", request);
        let stream = &mut self.stream;
        let exchanged = async move {
            stream.write_all_buf(&mut frame).await?;
            stream.flush().await?;
            read_frame(stream).await
        };
        let frame = within(REQUEST_TIMEOUT, &self.address, exchanged).await?;
        let problem = match read_response::<R>(version, frame) {
            Ok((correlation_id, response)) if correlation_id == self.correlation_id => return Ok(response),
            Ok(_) => "it belongs to another request".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(KafkaError::Failed(format!(
            "{} has sent a bad response to {}: {problem}",
            self.address,
            R::API.name
        )))
    }
}

/// Reads a frame without its length. The buffer grows with the bytes that arrive, whatever the length claims.
async fn read_frame(stream: &mut Stream) -> io::Result<Bytes> {
    let size_bytes = stream.read_u32().await?;
    if size_bytes > RESPONSE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "a response claims {size_bytes} bytes; the limit is {RESPONSE_BYTES_MAX}"
        )));
    }
    let mut frame = Vec::new();
    if stream.take(size_bytes.into()).read_to_end(&mut frame).await? < size_bytes as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(frame.into())
}

async fn within<T>(
    limit: Duration,
    address: &str,
    io: impl Future<Output = io::Result<T>>,
) -> Result<T, KafkaError> {
    let problem = match timeout(limit, io).await {
        Ok(Ok(done)) => return Ok(done),
        Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
            "it has closed the connection".to_owned()
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} s", limit.as_secs()),
    };
    Err(KafkaError::Retriable(format!("Kafka at {address}: {problem}")))
}
