//! An OpenID Connect provider on a loopback port, which a test can take down.

use super::provider::{AUDIENCE, SigningKey, claims};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

pub(super) struct ProviderServer {
    issuer: String,
    /// Both the discovery document and the JWK set. `None`: the provider is down.
    document: Arc<Mutex<Option<Value>>>,
}

impl ProviderServer {
    pub(super) fn start(key: &SigningKey) -> ProviderServer {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = ProviderServer {
            issuer: format!("http://{}", listener.local_addr().unwrap()),
            document: Arc::default(),
        };
        server.publish(key);

        let document = Arc::clone(&server.document);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                if let Some(document) = &*document.lock().unwrap() {
                    let _ = write!(stream, "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{document}");
                }
            }
        });
        server
    }

    /// Serves only this key from now on.
    pub(super) fn publish(&self, key: &SigningKey) {
        let document = json!({"jwks_uri": format!("{}/keys", self.issuer), "keys": [key.jwk()]});
        *self.document.lock().unwrap() = Some(document);
    }

    pub(super) fn go_down(&self) {
        *self.document.lock().unwrap() = None;
    }

    /// The settings of a broker that uses this provider.
    pub(super) fn environment(&self) -> [(&'static str, &str); 3] {
        [
            ("MQ__OIDC__ISSUER", &self.issuer),
            ("MQ__OIDC__AUDIENCE", AUDIENCE),
            ("MQ__OIDC__ROLES_CLAIM", "realm.roles"),
        ]
    }

    pub(super) fn token(&self, key: &SigningKey) -> String {
        let mut claims = claims(3600);
        claims["iss"] = json!(self.issuer);
        key.sign(&claims)
    }
}
