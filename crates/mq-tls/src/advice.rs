//! What to do about a handshake or a certificate that is refused.

use std::fmt::Display;
use std::io;

/// Advice by the name of an error in `rustls`. Names must do: `rustls` hides the type of most errors of certificates,
/// and the libraries for HTTP pass on only their text.
const ADVICE: [(&str, &str); 4] = [
    (
        "UnsupportedCertVersion",
        "the certificate is of X.509 version 1, and version 3 is needed: sign it again with an extension, such as \
         extendedKeyUsage (openssl x509 -extfile)",
    ),
    (
        "CaUsedAsEndEntity",
        "the certificate is a CA's, as `openssl req -x509` makes them: its holder needs one with \
         basicConstraints=CA:FALSE",
    ),
    ("UnknownIssuer", "the certificate is not from a trusted CA, or comes without its intermediate ones"),
    (
        "HandshakeFailure",
        "the two sides may have no key type or cipher in common: mq takes RSA, P-256, P-384 and Ed25519, and on TLS 1.2 \
         only ECDHE with AES-GCM or ChaCha20",
    ),
];

/// The cause of the error of TLS that has this text, in plain words; `None`: there is nothing to add.
pub fn advice_for(error: &str) -> Option<&'static str> {
    ADVICE.iter().find(|(name, _)| error.contains(name)).map(|(_, advice)| *advice)
}

/// The text of an error of TLS, followed by the advice for it.
pub fn explain(error: &dyn Display) -> String {
    let text = error.to_string();
    match advice_for(&text) {
        Some(advice) => format!("{text}; {advice}"),
        None => text,
    }
}

/// Adds the advice to the error of a handshake, and keeps its kind.
pub(crate) fn explain_handshake(error: io::Error) -> io::Error {
    match error.kind() {
        kind @ io::ErrorKind::InvalidData => io::Error::new(kind, explain(&error)),
        _ => error,
    }
}
