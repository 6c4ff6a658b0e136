//! TLS for all ports of a broker, and the certificates of a first cluster.
//!
//! Reading order: `tls` (handshakes with clients and peers), `directory` (the files, and what is made of them),
//! `certificate` (what a certificate says), `trust` (how long a peer stays accepted), `issuer` (makes certificates),
//! `issued` (what a renewal keeps), `connector` (handshakes with foreign servers), `advice` (why a handshake is refused).

mod advice;
mod certificate;
mod connector;
mod directory;
pub mod fuzzing;
mod invalid_name;
mod issued;
mod issuer;
mod pem;
mod throwaway;
mod tls;
mod trust;

pub use advice::{advice_for, explain};
pub use certificate::{BrokerName, Certificate};
pub use connector::{Connector, config_for_web_servers, provider_for_foreign_servers, read_authorities};
pub use directory::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, LoadError, broker_in, provider};
pub use issued::Issued;
pub use issuer::{Holder, IssueError, Issuer, KeyPair, replace_file};
pub use pem::{read_certificates_pem, read_key_pem};
pub use throwaway::accept_with_throwaway_certificate;
pub use tls::{
    Accepted, AdvertisedHost, Expiry, Options, Port, Stream, Tls, adopt, begins_like_tls, certificate_of,
    socket_of,
};
pub use trust::Trust;
