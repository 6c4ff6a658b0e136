//! TLS for a broker without certificates. RocketMQ's clients for Java and Go use TLS unless told not to, and verify
//! nothing. The certificate proves nothing, and lives in memory.

use crate::directory::provider;
use crate::tls::{Stream, begins_like_tls};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use std::io;
use std::sync::{Arc, LazyLock};
use tokio::net::TcpStream;

pub(crate) static CONFIG: LazyLock<Result<Arc<ServerConfig>, String>> =
    LazyLock::new(|| config().map_err(|error| error.to_string()));

fn config() -> Result<Arc<ServerConfig>, Box<dyn std::error::Error>> {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key.into())?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// Makes a handshake for HTTP/2 if the client begins one. The caller limits how long that may take.
///
/// # Errors
/// The handshake has failed.
pub async fn accept_with_throwaway_certificate(socket: TcpStream) -> io::Result<Stream> {
    let mut first = [0; 3];
    let arrived = socket.peek(&mut first).await?;
    if !begins_like_tls(&first[..arrived]) {
        return Ok(Stream::Left(socket));
    }
    let stream = crate::invalid_name::accept(&CONFIG.clone().map_err(io::Error::other)?, socket).await?;
    Ok(Stream::Right(Box::new(stream.into())))
}
