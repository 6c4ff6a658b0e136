//! How the client recognises Kafka's brokers, and how it logs in with SASL.

use std::{path::PathBuf, time::Duration};

use mq_kafka_wire::{ErrorCode, sasl_authenticate, sasl_handshake};
use mq_tls::Connector;
use mqctl_args::mirror::{Mechanism, TokenExtension};

use super::{
    KafkaError,
    connection::Connection,
    scram::{self, Hash, Scram},
};
use crate::text_input::read_secret;

/// What protects the connections to a cluster.
pub(crate) struct Security {
    pub(crate) tls: Option<Connector>,
    pub(crate) login: Option<Login>,
}

/// What the client logs in with.
pub(crate) enum Login {
    Password {
        mechanism: Mechanism,
        user: String,
        password: String,
    },
    Token {
        token: String,
        extensions: Vec<TokenExtension>,
    },
    /// The file is read for each connection, so that tokens can be renewed.
    TokenFile {
        path: PathBuf,
        extensions: Vec<TokenExtension>,
    },
}

/// A SASL exchange on a connection.
struct Exchange<'a> {
    connection: &'a mut Connection,
    /// For how long the login holds, as the latest answer says; 0: for ever.
    lifetime_ms: i64,
}

impl Login {
    /// Whether whoever reads along can log in too.
    pub(crate) fn reveals_secret(&self) -> bool {
        !matches!(self, Login::Password { mechanism: Mechanism::ScramSha256 | Mechanism::ScramSha512, .. })
    }

    /// Logs in, and returns for how long Kafka keeps the connection; `None`: for ever.
    pub(super) async fn log_in(&self, connection: &mut Connection) -> Result<Option<Duration>, KafkaError> {
        let mut exchange = Exchange { connection, lifetime_ms: 0 };
        match self {
            Login::Password { mechanism, user, password } => match mechanism {
                Mechanism::ScramSha512 => {
                    exchange.scram("SCRAM-SHA-512", Hash::sha512(), user, password).await?;
                }
                Mechanism::ScramSha256 => {
                    exchange.scram("SCRAM-SHA-256", Hash::sha256(), user, password).await?;
                }
                Mechanism::Plain => {
                    exchange.choose("PLAIN").await?;
                    exchange.send(format!("\0{user}\0{password}")).await?;
                }
            },
            Login::Token { token, extensions } => exchange.bearer(token, extensions).await?,
            Login::TokenFile { path, extensions } => {
                // The file may be in the middle of being replaced.
                let token = read_secret(path).map_err(|error| KafkaError::Retriable(format!("{error:#}")))?;
                exchange.bearer(&token, extensions).await?;
            }
        }
        Ok(u64::try_from(exchange.lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis))
    }
}

impl Exchange<'_> {
    async fn choose(&mut self, mechanism: &str) -> Result<(), KafkaError> {
        let request = sasl_handshake::Request { mechanism: mechanism.to_owned() };
        let response = self.connection.call(1, &request).await?;
        match response.error_code {
            ErrorCode::NONE => Ok(()),
            ErrorCode::UNSUPPORTED_SASL_MECHANISM => {
                let offered = response.mechanisms.join(", ");
                Err(self.refused(&format!("it offers {offered}, and not {mechanism}; see --from-mechanism")))
            }
            code => Err(self.refused(&format!("it answers {code}; is this a listener with SASL?"))),
        }
    }

    /// Sends a message, and returns the answer.
    async fn send(&mut self, message: String) -> Result<String, KafkaError> {
        let response =
            self.connection.call(2, &sasl_authenticate::Request { auth_bytes: message.into() }).await?;
        if response.error_code != ErrorCode::NONE {
            return Err(
                self.refused(&response.error_message.unwrap_or_else(|| response.error_code.to_string()))
            );
        }
        self.lifetime_ms = response.session_lifetime_ms;
        Ok(String::from_utf8_lossy(&response.auth_bytes.unwrap_or_default()).into_owned())
    }

    async fn scram(&mut self, name: &str, hash: Hash, user: &str, password: &str) -> Result<(), KafkaError> {
        self.choose(name).await?;
        let scram = Scram::new(hash, user, scram::nonce());
        let challenge = self.send(scram.first_message()).await?;
        let proof =
            scram.prove(password, &challenge).ok_or_else(|| self.refused("its challenge is invalid"))?;
        let last = self.send(proof.message.clone()).await?;
        match proof.is_confirmed_by(&last) {
            true => Ok(()),
            false => Err(self.refused("it cannot prove that it knows the password")),
        }
    }

    /// RFC 7628. The server accepts with an empty answer, and refuses with a JSON object.
    async fn bearer(&mut self, token: &str, extensions: &[TokenExtension]) -> Result<(), KafkaError> {
        self.choose("OAUTHBEARER").await?;
        let mut message = format!("n,,\x01auth=Bearer {}\x01", token.trim());
        for TokenExtension { key, value } in extensions {
            message += &format!("{key}={value}\x01");
        }
        match self.send(message + "\x01").await? {
            answer if answer.is_empty() => Ok(()),
            refusal => Err(self.refused(&refusal)),
        }
    }

    fn refused(&self, why: &str) -> KafkaError {
        KafkaError::LoginFailed(format!("could not log in to Kafka at {}: {why}", self.connection.address()))
    }
}
