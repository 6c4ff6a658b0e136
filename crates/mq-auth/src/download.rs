//! Downloads the documents of an OpenID Connect provider. Whoever can change them on their way can log in as anybody,
//! so every URL is checked, also those to which a redirect leads.

use http::Uri;
use http::header::LOCATION;
use reqwest::{Client, NoProxy, Proxy, Response, redirect};
use rustls::ClientConfig;
use std::error::Error;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant};

/// The largest document, in bytes.
pub(crate) const DOCUMENT_BYTES_MAX: u64 = 1 << 20;
/// How long one document may take, with its redirects and DNS lookups. A dead name server adds 5 s to each lookup.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(12);
const REDIRECTS_MAX_COUNT: usize = 5;
/// The first of these variables that names an HTTP proxy counts, whatever the scheme of the URL.
const PROXY_VARIABLES: [&str; 6] =
    ["ALL_PROXY", "all_proxy", "HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"];

/// Checks that a URL has TLS, or stays on this machine.
pub(crate) fn check_url(url: &str) -> Result<Uri, String> {
    let url: Uri = url.parse().map_err(|_| "it is not a URL")?;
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
    let url = check_url(url)?;
    let tls = mq_tls::config_for_web_servers(ca_file).map_err(|error| format!("oidc.ca_file: {error}"))?;

    // The broker's runtime may stop during a download, and a timer of a stopped runtime panics.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let document = runtime.block_on(follow_redirects(url, tls));
    runtime.shutdown_background(); // a lookup of the host name may still hang
    document
}

async fn follow_redirects(mut url: Uri, tls: ClientConfig) -> Result<Vec<u8>, String> {
    let deadline = Instant::now() + DOWNLOAD_TIMEOUT;
    // The caller names the first URL, and a problem further on must name its own.
    let mut context = String::new();
    for _ in 0..=REDIRECTS_MAX_COUNT {
        let response = get(&url, tls.clone(), deadline).await;
        let response = response.map_err(|error| format!("{context}{}", explain(error)))?;
        let status = response.status();
        if !status.is_redirection() {
            return read_document(response).await.map_err(|problem| format!("{context}{problem}"));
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

async fn get(url: &Uri, tls: ClientConfig, deadline: Instant) -> reqwest::Result<Response> {
    let mut client = Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(redirect::Policy::none())
        .user_agent("mq")
        .timeout(deadline.saturating_duration_since(Instant::now()))
        .no_proxy();
    // Through a proxy, a request for loopback would leave this machine, perhaps without TLS.
    if !is_loopback(url)
        && let Some(proxy) = proxy_of_environment()
    {
        client = client.proxy(proxy);
    }
    client.build()?.get(url.to_string()).send().await
}

fn proxy_of_environment() -> Option<Proxy> {
    let urls = PROXY_VARIABLES.iter().filter_map(|name| std::env::var(name).ok());
    let proxy = urls.filter(|url| !url.starts_with("socks")).find_map(|url| Proxy::all(url).ok())?;
    Some(proxy.no_proxy(NoProxy::from_env()))
}

async fn read_document(mut response: Response) -> Result<Vec<u8>, String> {
    if !response.status().is_success() {
        return Err(format!("http status: {}", response.status().as_u16()));
    }
    let mut document = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(explain)? {
        if (document.len() + chunk.len()) as u64 > DOCUMENT_BYTES_MAX {
            return Err(format!("the document is larger than {DOCUMENT_BYTES_MAX} bytes"));
        }
        document.extend_from_slice(&chunk);
    }
    Ok(document)
}

/// The root cause of an error, without the URL, whose query may hold a signature.
fn explain(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut cause: &dyn Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    let text = mq_tls::explain(&cause);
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
