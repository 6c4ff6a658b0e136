//! The static files of the console. `cargo xtask console` makes them from the sources in `console/`.

use crate::{Request, Response, respond};
use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, ETAG, IF_NONE_MATCH,
    REFERRER_POLICY, VARY,
};
use http::{HeaderValue, StatusCode, Uri};
use serde::Serialize;
use std::io::Read;
use std::sync::OnceLock;

/// Only our own files run, no other page can frame them, and a text that is assigned as markup throws.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'; connect-src 'self'";

macro_rules! asset {
    ($name:literal, $content_type:literal) => {
        Asset {
            name: $name,
            content_type: $content_type,
            bytes: include_bytes!(concat!("../console/dist/", $name)),
            packed: OnceLock::new(),
        }
    };
}

static PAGE: Asset = asset!("index.html", "text/html; charset=utf-8");
static ASSETS: [Asset; 4] = [
    asset!("console.js", "text/javascript; charset=utf-8"),
    asset!("console.css", "text/css; charset=utf-8"),
    asset!("icon.svg", "image/svg+xml"),
    asset!("licenses.txt", "text/plain; charset=utf-8"),
];

/// The console as a public client of an OpenID Connect provider. Anybody may read this.
#[derive(Clone, Debug, Serialize)]
pub struct OidcLogin {
    /// The provider's URL.
    pub issuer: String,
    /// The console's id at the provider.
    pub client_id: String,
    /// The scopes to ask for, between spaces.
    pub scope: String,
    /// Origins that the page may call besides the issuer's.
    #[serde(skip)]
    pub origins: Vec<String>,
}

#[derive(Clone, Copy)]
pub(crate) enum File {
    Page,
    /// Says how to log in.
    Login,
    Asset(&'static Asset),
}

pub(crate) struct Asset {
    name: &'static str,
    content_type: &'static str,
    bytes: &'static [u8],
    /// The bytes in gzip, and their tag.
    packed: OnceLock<(Bytes, HeaderValue)>,
}

impl File {
    pub(crate) fn named(name: &str) -> Option<File> {
        ASSETS
            .iter()
            .find(|asset| asset.name == name)
            .map(File::Asset)
            .or((name == "login.json").then_some(File::Login))
    }

    pub(crate) fn respond(self, request: &Request, oidc: Option<&OidcLogin>) -> Response {
        match self {
            File::Asset(asset) => asset.respond(request),
            File::Login => respond::whole(respond::JSON, respond::line(&serde_json::json!({"oidc": oidc}))),
            File::Page => {
                let mut response = respond::whole(PAGE.content_type, PAGE.bytes);
                let policy = oidc.and_then(OidcLogin::policy).unwrap_or(HeaderValue::from_static(POLICY));
                response.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
                response.headers_mut().insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
                response
            }
        }
    }
}

impl OidcLogin {
    fn policy(&self) -> Option<HeaderValue> {
        let issuer: Uri = self.issuer.parse().ok()?;
        format!("{POLICY} {}://{} {}", issuer.scheme()?, issuer.authority()?, self.origins.join(" "))
            .trim_end()
            .parse()
            .ok()
    }
}

impl Asset {
    /// A browser asks each time whether the file has changed, so it never mixes the files of two versions.
    fn respond(&self, request: &Request) -> Response {
        let (packed, tag) = self.packed.get_or_init(|| {
            let mut packed = Vec::new();
            GzEncoder::new(self.bytes, Compression::default())
                .read_to_end(&mut packed)
                .expect("both are in memory");
            let tag = format!("W/\"{:x}-{:x}\"", self.bytes.len(), crc32fast::hash(self.bytes));
            (packed.into(), tag.parse().expect("digits fit a header"))
        });
        let accepted =
            request.headers().get(ACCEPT_ENCODING).and_then(|it| it.to_str().ok()).unwrap_or_default();
        let mut response = respond::whole(self.content_type, self.bytes);
        if request.headers().get(IF_NONE_MATCH) == Some(tag) {
            response = respond::whole(self.content_type, "");
            *response.status_mut() = StatusCode::NOT_MODIFIED;
        } else if accepted.split(',').any(|encoding| encoding.trim() == "gzip") {
            response = respond::whole(self.content_type, packed.clone());
            response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        let headers = response.headers_mut();
        headers.insert(ETAG, tag.clone());
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        headers.insert(VARY, ACCEPT_ENCODING.into());
        response
    }
}
