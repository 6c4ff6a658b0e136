//! The session of a call: who the client is, how it has logged in, and where it calls from.

use crate::key_set::Key;
use arc_swap::ArcSwap;
use std::borrow::Cow;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Weak};
use tokio::time::Instant;

/// The listener of [`Session::configuration`].
const CONFIGURATION_LISTENER: &str = "configuration";

/// Who is calling, and from where. Only [`crate::Authority`] makes sessions of users.
#[derive(Clone, Debug)]
pub struct Session {
    pub(crate) principal: Principal,
    /// The client's address.
    pub address: SocketAddr,
    /// The listener that accepted the client's connection, as the configuration names it, e.g. `grpc`.
    pub listener: Cow<'static, str>,
    /// See [`Session::for_admitted_request`].
    pub(crate) outlasts_expiry: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Principal {
    /// The client has shown no credentials.
    Anonymous,
    /// The client's credentials were not accepted. It counts as anonymous while rules are not enforced, unless it has
    /// claimed to be a known user.
    Rejected(Arc<Rejection>),
    User(Arc<Login>),
    /// The client has come through the socket in the data directory, and could read the directory as well.
    Local,
    /// A client of another broker, which has checked the call. The name is for the log only.
    Forwarded(Arc<str>),
}

/// A login that has succeeded.
#[derive(Debug)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) proof: Proof,
}

/// What a login rests on. The session ends when that is gone.
#[derive(Debug)]
pub(crate) enum Proof {
    /// The password whose keys for this hash function have this salt.
    Password { hash: crate::Hash, salt: Vec<u8> },
    /// A ticket for the password with this salt.
    Ticket { salt: Vec<u8>, expires_at_ms: i64 },
    /// A signature by this access key.
    Key(mq_model::access::AccessKey),
    /// A certificate of a user who exists.
    Certificate { expires_at_ms: i64 },
    /// The newest token that the client has shown. All copies of its session see a renewal.
    Token(ArcSwap<Token>),
    /// What was stored of an earlier login: see [`Session::acting_for`].
    Recorded { token: Option<Arc<Token>>, is_deleted: bool },
}

/// What a verified token says.
#[derive(Debug)]
pub(crate) struct Token {
    /// The key that has signed it.
    pub(crate) key: Weak<Key>,
    pub(crate) roles: Vec<String>,
    /// In ms since the Unix epoch.
    pub(crate) expires_at_ms: i64,
}

impl Login {
    /// When the token or the certificate expires, in ms since the Unix epoch.
    pub(crate) fn expires_at_ms(&self) -> Option<i64> {
        match &self.proof {
            Proof::Password { .. } | Proof::Key(_) | Proof::Recorded { .. } => None,
            Proof::Certificate { expires_at_ms } | Proof::Ticket { expires_at_ms, .. } => {
                Some(*expires_at_ms)
            }
            Proof::Token(token) => Some(token.load().expires_at_ms),
        }
    }
}

/// A login that has failed.
#[derive(Debug)]
pub(crate) struct Rejection {
    /// What the client is told.
    pub(crate) why: String,
    /// Whether the client has named a known user or access key, and so is refused in every mode.
    pub(crate) is_impostor: bool,
    /// The version of the policy that has rejected the credentials. A later one may accept them.
    pub(crate) policy_version: u64,
    /// Until when the same credentials are not checked again on the same connection.
    pub(crate) holds_until: Instant,
}

impl Session {
    /// The session of a client that has shown no credentials.
    pub fn anonymous(address: SocketAddr, listener: &'static str) -> Session {
        Session {
            principal: Principal::Anonymous,
            address,
            listener: listener.into(),
            outlasts_expiry: false,
        }
    }

    /// The session of somebody with the rights of the broker's own process, who may do everything. An address must
    /// never lead to this: tunnels and side-cars call from loopback too.
    pub fn local(listener: &'static str) -> Session {
        Session {
            principal: Principal::Local,
            ..Session::anonymous((Ipv4Addr::LOCALHOST, 0).into(), listener)
        }
    }

    /// The [`Session::local`] one in which a starting broker applies its configuration.
    pub fn configuration() -> Session {
        Session::local(CONFIGURATION_LISTENER)
    }

    /// Whether this is the [`Session::configuration`] one.
    pub fn is_configuration(&self) -> bool {
        self.is_local() && self.listener == CONFIGURATION_LISTENER
    }

    /// The session of a call that another broker has checked and forwarded. It has no rights of its own.
    pub fn forwarded(user: &str, address: SocketAddr, listener: String) -> Session {
        let principal = Principal::Forwarded(user.into());
        Session { principal, address, listener: listener.into(), outlasts_expiry: false }
    }

    /// The session for one request that was admitted, in a protocol whose clients cannot renew their login while they
    /// wait for a response. It does not end when its token or certificate expires; all else ends it as usual.
    #[must_use]
    pub fn for_admitted_request(&self) -> Session {
        Session { outlasts_expiry: true, ..self.clone() }
    }

    /// Whether this is a [`Session::local`] one.
    pub fn is_local(&self) -> bool {
        matches!(self.principal, Principal::Local)
    }

    /// The user's name, or `anonymous`, or `local`.
    pub fn user(&self) -> &str {
        match &self.principal {
            Principal::Anonymous | Principal::Rejected(_) => "anonymous",
            Principal::User(login) => &login.user,
            Principal::Local => "local",
            Principal::Forwarded(user) => user,
        }
    }

    /// The user's name, if the client has logged in with credentials.
    pub fn logged_in_user(&self) -> Option<&str> {
        self.login().map(|login| login.user.as_str())
    }

    /// How the client has logged in: `password`, `ticket`, `key`, `certificate`, `token` or `socket`. `None`: it has not.
    pub fn method(&self) -> Option<&'static str> {
        match (&self.principal, self.login().map(|login| &login.proof)) {
            (Principal::Local, _) => Some("socket"),
            (_, Some(Proof::Password { .. })) => Some("password"),
            (_, Some(Proof::Ticket { .. })) => Some("ticket"),
            (_, Some(Proof::Key(_))) => Some("key"),
            (_, Some(Proof::Certificate { .. })) => Some("certificate"),
            (_, Some(Proof::Token(_))) => Some("token"),
            (_, Some(Proof::Recorded { .. }) | None) => None,
        }
    }

    /// Why the client's credentials were not accepted.
    pub fn login_error(&self) -> Option<&str> {
        match &self.principal {
            Principal::Rejected(rejection) => Some(&rejection.why),
            _ => None,
        }
    }

    /// When the client's token or certificate expires, in ms since the Unix epoch.
    pub fn expires_at_ms(&self) -> Option<i64> {
        self.login()?.expires_at_ms()
    }

    /// Whether the client has failed to log in as a known user.
    pub(crate) fn is_impostor(&self) -> bool {
        matches!(&self.principal, Principal::Rejected(rejection) if rejection.is_impostor)
    }

    pub(crate) fn login(&self) -> Option<&Login> {
        match &self.principal {
            Principal::User(login) => Some(login),
            _ => None,
        }
    }

    /// The client's IP address. A listener on `[::]` shows IPv4 clients in a form that no IPv4 rule would match.
    pub(crate) fn ip(&self) -> IpAddr {
        self.address.ip().to_canonical()
    }

    pub(crate) fn with(&self, principal: Principal) -> Session {
        Session { principal, ..self.clone() }
    }
}

/// The client as the log names it: `alice@127.0.0.1:40312/grpc`.
impl fmt::Display for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}/{}", self.user(), self.address, self.listener)
    }
}
