//! Turns the configuration's keys about security into what a broker needs, and opens the administrator's socket.

use crate::config::Config;
use anyhow::{Context, anyhow, ensure};
use mq_broker::auth::{self, OidcOptions, Password};
use mq_broker::tls::{self, AdvertisedHost, Tls};
use mq_broker::{Secret, SecretSource};
use mq_types::SOCKET_FILE;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::slice;
use std::sync::Arc;
use tokio::net::UnixListener;

/// The certificates and the ways to log in that a configuration names.
#[derive(Default)]
pub(crate) struct Security {
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) auth: auth::Options,
    pub(crate) peer_secret: Option<Secret>,
}

impl Security {
    /// # Errors
    /// A file of certificates or of the peer secret cannot be used, or a key has a value that the broker would refuse.
    pub(crate) fn open(config: &Config) -> anyhow::Result<Security> {
        let tls = path(&config.tls.dir).map(|dir| {
            let peer_dir = path(&config.tls.peer_dir).unwrap_or_else(|| dir.clone());
            let (broker_id, allow_plaintext) = (config.broker.id, config.tls.allow_plaintext);
            let plaintext_listeners = config.tls.plaintext_listeners.clone();
            Tls::open(tls::Options { dir, peer_dir, broker_id, allow_plaintext, plaintext_listeners })
                .map(|tls| Arc::new(tls.with_advertised_hosts(advertised_hosts(config))))
        });
        let auth = auth::Options {
            always_enforces: config.always_enforces(),
            certificate_rules: config.tls.user_rules.parse().context("tls.user_rules")?,
            oidc: oidc(config)?,
            virtual_hosts: config.amqp.vhosts.clone(),
        };
        Ok(Security { tls: tls.transpose()?, auth, peer_secret: peer_secret(config)? })
    }
}

fn peer_secret(config: &Config) -> anyhow::Result<Option<Secret>> {
    if let Some(file) = path(&config.peer.secret_file) {
        let text = Password::read_text(&file)
            .with_context(|| format!("could not read {} (peer.secret_file)", file.display()))?;
        return Ok(Some(Secret::derive(&text, SecretSource::PeerSecret)));
    }
    if !config.peer.secret.is_empty() {
        return Ok(Some(Secret::derive(&config.peer.secret, SecretSource::PeerSecret)));
    }
    // No broker can join one without seeds, so its start need not wait for the derivation.
    if config.peer.seeds.is_empty() {
        return Ok(None);
    }
    // An unreadable file is no error here, because an operator may delete it once the cluster has users.
    let password = config.first_administrator().and_then(|(_, password)| password.read().ok());
    Ok(password.map(|text| Secret::derive(&text, SecretSource::InitialPassword)))
}

/// The hosts that clients are told to connect to. Clients of a plaintext listener need no certificate.
fn advertised_hosts(config: &Config) -> Vec<AdvertisedHost> {
    let remoting = &config.rocketmq_remoting;
    let mut hosts = Vec::new();
    for (key, listeners, endpoints) in [
        ("grpc.advertise", slice::from_ref(&config.grpc.listen), slice::from_ref(&config.grpc.advertise)),
        ("kafka.advertise", config.kafka.listen.as_slice(), config.kafka.advertise.as_slice()),
        ("rocketmq_remoting.advertise", remoting.listen.as_slice(), remoting.advertise.as_slice()),
    ] {
        for (index, listener) in listeners.iter().enumerate() {
            let host = match endpoints.get(index).and_then(|endpoint| endpoint.rsplit_once(':')) {
                Some((host, _port)) => host.trim_matches(['[', ']']).to_owned(),
                None => listener.ip().to_string(),
            };
            let advertised = AdvertisedHost { host, key };
            if !config.tls.plaintext_listeners.contains(listener) && !hosts.contains(&advertised) {
                hosts.push(advertised);
            }
        }
    }
    hosts
}

fn oidc(config: &Config) -> anyhow::Result<Option<OidcOptions>> {
    if config.oidc.issuer.is_empty() {
        return Ok(None);
    }
    ensure!(!config.oidc.user_claim.is_empty(), "oidc.user_claim is empty; name a claim, such as \"sub\"");
    ensure!(
        !config.oidc.audience_claim.is_empty(),
        "oidc.audience_claim is empty; name a claim, such as \"aud\""
    );
    let options = OidcOptions {
        issuer: config.oidc.issuer.clone(),
        audience: config.oidc.audience.clone(),
        audience_claim: config.oidc.audience_claim.clone(),
        keys: config.oidc.keys.clone(),
        ca_file: path(&config.oidc.ca_file),
        user_claim: config.oidc.user_claim.clone(),
        user_prefix: config.oidc.user_prefix.clone(),
        roles_claim: config.oidc.roles_claim.clone(),
    };
    let (key, url) =
        if options.keys.is_empty() { ("issuer", &options.issuer) } else { ("keys", &options.keys) };
    if !options.has_keys_file() {
        OidcOptions::check_url(url).map_err(|problem| anyhow!("oidc.{key}: {problem}"))?;
    }
    Ok(Some(options))
}

/// A path that may be left empty.
pub(crate) fn path(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| text.into())
}

/// The file of the administrator's socket. It is removed when this is dropped.
pub(crate) struct SocketFile(PathBuf);

impl SocketFile {
    /// Opens the socket in a data directory that this process has locked.
    pub(crate) fn bind(data_dir: &Path) -> io::Result<(SocketFile, UnixListener)> {
        let file = SocketFile(data_dir.join(SOCKET_FILE));
        let _ = fs::remove_file(&file.0); // left by a broker that was killed
        let listener = UnixListener::bind(&file.0).or_else(|error| {
            // The path of a socket has at most 107 bytes.
            let directory = File::open(data_dir)?;
            let short_path = mq_platform::platform().short_path(&directory).ok_or(error)?;
            UnixListener::bind(short_path.join(SOCKET_FILE))
        })?;
        fs::set_permissions(&file.0, Permissions::from_mode(0o600))?;
        Ok((file, listener))
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}
