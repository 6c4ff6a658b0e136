//! TLS for a broker without certificates. RocketMQ's clients for Java and Go use TLS unless told not to, and verify
//! nothing. The certificate proves nothing, and lives in memory.

use crate::directory::provider;
use crate::tls::{Stream, begins_like_tls};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use std::io;
use std::sync::{Arc, LazyLock};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

static ACCEPTOR: LazyLock<Result<TlsAcceptor, String>> =
    LazyLock::new(|| acceptor().map_err(|error| error.to_string()));

fn acceptor() -> Result<TlsAcceptor, Box<dyn std::error::Error>> {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key.into())?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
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
    let stream = ACCEPTOR.clone().map_err(io::Error::other)?.accept(socket).await?;
    Ok(Stream::Right(Box::new(stream.into())))
}
