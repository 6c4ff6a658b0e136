//! Addresses as people write them, and the variables that `mqctl` and all client libraries share.

use std::{env, net::Ipv6Addr};

use mq_proto::v1::ErrorReason;

use crate::{
    client::Client,
    error::{ClientError, Failure},
    options::Options,
    security::{Credentials, Tls},
};

/// The default port of a broker.
const PORT_DEFAULT: u16 = 9650;

impl Client {
    /// Connects to [`endpoints_from_env`] with [`Options::from_env`].
    pub async fn from_env() -> Result<Client, ClientError> {
        Client::connect(endpoints_from_env(), Options::from_env()?).await
    }
}

impl Options {
    /// The default options, with TLS if `MQ_CA` names a certificate authority, and with the token in `MQ_TOKEN` or else the
    /// login in `MQ_USER` and `MQ_PASSWORD`.
    ///
    /// # Errors
    /// The certificate authority cannot be read, or the user has no password.
    pub fn from_env() -> Result<Options, ClientError> {
        let tls = env_variable("MQ_CA").map(|path| Tls::default().with_ca_file(path)).transpose();
        let tls = tls.map_err(|error| ClientError::BadTls { cause: error.to_string() })?;

        let credentials =
            match (env_variable("MQ_TOKEN"), env_variable("MQ_USER"), env_variable("MQ_PASSWORD")) {
                (Some(token), _, _) => Some(Credentials::token(token)),
                (None, Some(user), Some(password)) => Some(Credentials::password(&user, &password)),
                (None, Some(user), None) => {
                    let message = format!("the user {user} has no password; set MQ_PASSWORD");
                    let failure =
                        Failure { reason: ErrorReason::InvalidRequest, message, ..Failure::default() };
                    return Err(ClientError::Refused(Box::new(failure)));
                }
                (None, None, _) => None,
            };
        Ok(Options { tls, credentials, ..Options::default() })
    }
}

/// The addresses in `MQ_BROKERS`, which are separated by commas. There are none if it is unset.
pub fn endpoints_from_env() -> Vec<String> {
    let list = env_variable("MQ_BROKERS").unwrap_or_default();
    list.split(',').map(str::trim).filter(|address| !address.is_empty()).map(str::to_owned).collect()
}

/// The value of an environment variable. A blank one counts as unset.
pub fn env_variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.trim().is_empty())
}

/// Normalizes an address to `host:port`. The port is optional, and `http://` in front is accepted. `None`: the text is not an
/// address.
pub fn parse_endpoint(text: &str) -> Option<String> {
    let address = text.strip_prefix("http://").unwrap_or(text);
    let address = address.strip_suffix('/').unwrap_or(address);
    host_and_port(address).map(|(host, port)| format!("{host}:{port}"))
}

fn host_and_port(address: &str) -> Option<(String, u16)> {
    if address.parse::<Ipv6Addr>().is_ok() {
        return Some((format!("[{address}]"), PORT_DEFAULT));
    }
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok().filter(|&port| port > 0)?),
        _ => (address, PORT_DEFAULT),
    };
    let is_ipv6 = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .is_some_and(|host| host.parse::<Ipv6Addr>().is_ok());
    let is_name = !host.is_empty()
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_'));
    (is_ipv6 || is_name).then(|| (host.to_owned(), port))
}
