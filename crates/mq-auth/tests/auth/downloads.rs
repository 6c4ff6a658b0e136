//! The keys of a provider on loopback: each setup works, or is refused with its cause.

use crate::fixture::{Fixture, client};
use crate::provider::{AUDIENCE, ISSUER, SigningKey, claims};
use mq_auth::{Credentials, OidcOptions, Options};
use mq_tls::{BrokerName, Holder, Issuer, KeyPair};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{NamedGroup, ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tempfile::NamedTempFile;

/// An HTTPS server with TLS 1.2 and one curve. Its thread ends with the process.
struct Provider {
    address: SocketAddr,
    token: String,
}

impl Provider {
    fn start(certificate: &KeyPair, curve: NamedGroup) -> Provider {
        let mut crypto = CryptoProvider::clone(&mq_tls::provider_for_foreign_servers());
        crypto.kx_groups.retain(|group| group.name() == curve);
        let chain = vec![CertificateDer::from_pem_slice(certificate.certificate.as_bytes()).unwrap()];
        let config = ServerConfig::builder_with_provider(Arc::new(crypto))
            .with_protocol_versions(&[&rustls::version::TLS12])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(certificate.key.as_bytes()).unwrap());
        let (config, key) = (Arc::new(config.unwrap()), SigningKey::new("1"));
        let keys = json!({"keys": [key.jwk()]}).to_string();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let _ = answer(socket, &config, &keys); // some clients refuse the handshake
            }
        });
        Provider { address, token: key.sign(&claims(600)) }
    }

    /// Logs in with the keys at this path. An error says why they cannot be read.
    async fn log_in(&self, path: &str, ca: &str) -> Result<(), String> {
        let ca_file = NamedTempFile::new().unwrap();
        std::fs::write(&ca_file, ca).unwrap();
        let oidc = OidcOptions {
            issuer: ISSUER.to_owned(),
            audience: AUDIENCE.to_owned(),
            audience_claim: "aud".to_owned(),
            keys: format!("https://{}{path}", self.address),
            ca_file: Some(ca_file.path().to_owned()),
            user_claim: "sub".to_owned(),
            ..OidcOptions::default()
        };
        let fixture = Fixture::with(Options { oidc: Some(oidc), ..Options::default() }).await;
        let loaded = fixture.authority.load_token_keys().await;
        let credentials = Credentials::from_password_or_token("", &self.token);
        let session = fixture.authority.log_in(&client("10.0.0.1"), credentials).await;
        match &loaded {
            Ok(()) => assert_eq!(session.user(), "ada"),
            Err(_) => assert!(session.login_error().unwrap().contains("cannot read the provider's keys")),
        }
        loaded
    }
}

fn answer(socket: TcpStream, config: &Arc<ServerConfig>, keys: &str) -> io::Result<()> {
    let own = socket.local_addr()?;
    let mut stream = StreamOwned::new(ServerConnection::new(Arc::clone(config)).unwrap(), socket);
    let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    let huge = " ".repeat((1 << 20) + 1);
    let redirect = |location: &str| (format!("302 Found\r\nlocation: {location}"), "");
    let (status, body) = match head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default() {
        "/keys" => ("200 OK".to_owned(), keys),
        "/page" => ("200 OK".to_owned(), "<html>Please sign in</html>"),
        "/huge" => ("200 OK".to_owned(), huge.as_str()),
        "/old" => redirect("/keys"),
        "/older" => redirect(&format!("https://{own}/old")),
        "/circle" => redirect("circle"),
        "/plain" => redirect(&format!("http://{own}/keys")),
        "/moved" => redirect("/missing?signature=secret"),
        "/nowhere" => ("302 Found".to_owned(), ""),
        _ => ("404 Not Found".to_owned(), ""),
    };
    write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())?;
    stream.flush()
}

/// A provider whose certificate is from a private CA, and the certificate of that CA.
fn with_private_ca(curve: NamedGroup) -> (Provider, String) {
    let issuer = Issuer::generate().unwrap();
    let name = &BrokerName { cluster: "provider".to_owned(), id: 1 };
    let holder = Holder::Broker { name, hosts: &["127.0.0.1".to_owned()] };
    let certificate = issuer.issue(holder, SystemTime::now() + Duration::from_secs(3600)).unwrap();
    (Provider::start(&certificate, curve), issuer.key_pair().certificate.clone())
}

#[track_caller]
fn assert_refused(result: Result<(), String>, cause: &str) {
    let problem = result.unwrap_err();
    assert!(problem.contains(cause), "no {cause:?} in: {problem}");
}

#[tokio::test]
async fn a_provider_may_need_p_384_on_tls_1_2() {
    let (provider, ca) = with_private_ca(NamedGroup::secp384r1);
    assert_eq!(provider.log_in("/keys", &ca).await, Ok(()));
}

#[tokio::test]
async fn a_certificate_that_is_not_trusted_is_refused_with_the_cause() {
    let ((provider, _), other) = (with_private_ca(NamedGroup::X25519), Issuer::generate().unwrap());
    let other = other.key_pair();
    assert_refused(
        provider.log_in("/keys", &other.certificate).await,
        "name the provider's CA in oidc.ca_file",
    );
    assert_refused(provider.log_in("/keys", &other.key).await, "expected certificates in PEM");
    let self_signed = Provider::start(other, NamedGroup::X25519);
    assert_refused(self_signed.log_in("/keys", &other.certificate).await, "basicConstraints=CA:FALSE");
}

#[tokio::test]
async fn redirects_are_followed_as_long_as_they_keep_tls() {
    let (provider, ca) = with_private_ca(NamedGroup::X25519);
    assert_eq!(provider.log_in("/older", &ca).await, Ok(()));
    for (path, cause) in [
        ("/plain", "/keys: a redirect from https:// must lead to https://"),
        ("/circle", "more than 5 redirects"),
        ("/nowhere", "302 Found, and names no location"),
        ("/moved", "/missing: http status: 404"),
        ("/huge", "larger than 1048576 bytes"),
        ("/page", "it is not a JWK set in JSON"),
    ] {
        assert_refused(provider.log_in(path, &ca).await, cause);
    }
}
