//! Downloads the documents of an OpenID Connect provider. Whoever can change them on their way can log in as anybody,
//! so every URL is checked, also those to which a redirect leads.

use rustls::pki_types::CertificateDer;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use ureq::http::header::LOCATION;
use ureq::http::{Response, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

/// The largest document, in bytes.
pub(crate) const DOCUMENT_BYTES_MAX: u64 = 1 << 20;
/// How long one document may take, with its redirects.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(5);
const REDIRECTS_MAX_COUNT: usize = 5;

/// Checks that a URL has TLS, or stays on this machine.
pub(crate) fn check_url(url: &str) -> Result<Uri, String> {
    let url: Uri = url.parse().map_err(|_| "it is no URL")?;
    match url.scheme_str() {
        _ if url.authority().is_some_and(|authority| authority.as_str().contains('@')) => {
            Err("a URL must not contain a user or a password".to_owned())
        }
        Some("https") => Ok(url),
        Some("http") if is_loopback(&url) => Ok(url),
        _ => Err("expected a URL with https://, or with http:// on this machine".to_owned()),
    }
}

/// The document at a URL. Trusts the authorities in `ca_file`, or else those of the system. Blocks.
pub(crate) fn download(url: &str, ca_file: Option<&Path>) -> Result<Vec<u8>, String> {
    let mut url = check_url(url)?;
    let tls = tls_config(ca_file)?;
    let deadline = Instant::now() + DOWNLOAD_TIMEOUT;
    // The caller names the first URL, and a problem further on must name its own.
    let mut context = String::new();
    for _ in 0..=REDIRECTS_MAX_COUNT {
        let failed = |error: ureq::Error| format!("{context}{}", explain(&error));
        let response = get(&url, tls.clone(), deadline).map_err(failed)?;
        let status = response.status();
        if !status.is_redirection() {
            let body = response.into_body().into_with_config().limit(DOCUMENT_BYTES_MAX);
            return body.read_to_vec().map_err(failed);
        }
        let Some(location) = response.headers().get(LOCATION).and_then(|value| value.to_str().ok()) else {
            return Err(format!("{context}the answer is {status}, and names no location"));
        };
        let target = resolve(&url, location);
        // The query may hold a signature, and the text gets into the log.
        context = format!("redirected to {}: ", without_query(&target));
        url = check_redirect(&url, &target).map_err(|problem| format!("{context}{problem}"))?;
    }
    Err(format!("{context}there are more than {REDIRECTS_MAX_COUNT} redirects"))
}

fn tls_config(ca_file: Option<&Path>) -> Result<TlsConfig, String> {
    let roots: Vec<CertificateDer<'_>> = match ca_file {
        None => rustls_native_certs::load_native_certs().certs,
        Some(path) => mq_tls::read_authorities(path).map_err(|error| format!("oidc.ca_file: {error}"))?,
    };
    let roots = RootCerts::from(roots.iter().map(|root| Certificate::from_der(root).to_owned()));
    let builder = TlsConfig::builder().root_certs(roots);
    Ok(builder.unversioned_rustls_crypto_provider(mq_tls::provider_for_foreign_servers()).build())
}

fn get(url: &Uri, tls: TlsConfig, deadline: Instant) -> Result<Response<ureq::Body>, ureq::Error> {
    let time_left = deadline.saturating_duration_since(Instant::now());
    let mut config = ureq::config::Config::builder().tls_config(tls).max_redirects(0);
    // Through a proxy, a request for loopback would leave this machine, perhaps without TLS.
    if is_loopback(url) {
        config = config.proxy(None);
    }
    config.timeout_global(Some(time_left)).build().new_agent().get(url.clone()).call()
}

fn explain(error: &ureq::Error) -> String {
    let text = mq_tls::explain(error);
    if text.contains("UnknownIssuer") { text + "; name the provider's CA in oidc.ca_file" } else { text }
}

/// A provider with TLS must not send the broker to a URL without, where any program on this machine may listen.
fn check_redirect(from: &Uri, target: &str) -> Result<Uri, String> {
    let target = check_url(target)?;
    if from.scheme_str() == Some("https") && target.scheme_str() != Some("https") {
        return Err("a redirect from https:// must lead to https://".to_owned());
    }
    Ok(target)
}

/// The URL that the header `Location` means in an answer from `base`. Dots in the path are left to the server.
fn resolve(base: &Uri, location: &str) -> String {
    let scheme = base.scheme_str().unwrap_or_default();
    let authority = base.authority().map_or("", |authority| authority.as_str());
    let has_scheme = location.split(['/', '?', '#']).next().is_some_and(|start| start.contains(':'));
    match location.as_bytes() {
        _ if has_scheme => location.to_owned(),
        [b'/', b'/', ..] => format!("{scheme}:{location}"),
        [b'/', ..] => format!("{scheme}://{authority}{location}"),
        [b'?', ..] => format!("{scheme}://{authority}{}{location}", base.path()),
        _ => {
            let directory = base.path().rsplit_once('/').map_or("", |(directory, _)| directory);
            format!("{scheme}://{authority}{directory}/{location}")
        }
    }
}

fn without_query(url: &str) -> &str {
    url.split_once('?').map_or(url, |(start, _)| start)
}

fn is_loopback(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    //! Redirects to other machines, which no test may call.

    use super::{Uri, check_redirect, resolve};

    #[test]
    fn a_location_is_relative_to_the_url_that_has_answered() {
        let base = Uri::from_static("https://id.example:8443/realm/old?x=1");
        for (location, expected) in [
            ("https://cdn.example/keys", "https://cdn.example/keys"),
            ("//cdn.example/keys", "https://cdn.example/keys"),
            ("/keys?from=https://a", "https://id.example:8443/keys?from=https://a"),
            ("keys", "https://id.example:8443/realm/keys"),
            ("?y=2", "https://id.example:8443/realm/old?y=2"),
        ] {
            assert_eq!(resolve(&base, location), expected);
        }
    }

    #[test]
    fn a_redirect_never_gives_up_tls() {
        let (remote, local) =
            (Uri::from_static("https://id.example/"), Uri::from_static("http://localhost/"));
        for (from, target, is_followed) in [
            (&remote, "https://cdn.example/keys", true),
            (&remote, "http://cdn.example/keys", false),
            (&remote, "http://localhost/keys", false),
            (&remote, "file:///keys", false),
            (&local, "http://127.0.0.1/keys", true),
            (&local, "https://cdn.example/keys", true),
            (&local, "http://cdn.example/keys", false),
        ] {
            assert_eq!(check_redirect(from, target).is_ok(), is_followed, "{from} to {target}");
        }
    }
}
