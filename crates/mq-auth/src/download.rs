//! Downloads the documents of an OpenID Connect provider. Whoever can change them on their way can log in as anybody,
//! so every URL is checked, also those to which a redirect leads.

use parking_lot::Mutex;
use reqwest::{Client, Response, Url, redirect};
use rustls::ClientConfig;
use std::error::Error;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The largest document, in bytes.
pub(crate) const DOCUMENT_BYTES_MAX: u64 = 1 << 20;
/// How long one document may take, with its redirects and DNS lookups. A dead name server adds 5 s to each lookup.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(12);
const REDIRECTS_MAX_COUNT: usize = 5;

/// Checks that a URL has TLS, or stays on this machine.
pub(crate) fn check_url(url: &str) -> Result<Url, String> {
    match Url::parse(url) {
        Ok(url) if !url.username().is_empty() || url.password().is_some() => {
            Err("a URL must not contain a user or a password".to_owned())
        }
        Ok(url) if url.scheme() == "https" || (url.scheme() == "http" && is_loopback(&url)) => Ok(url),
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
    let document = runtime.block_on(get(url, tls));
    runtime.shutdown_background(); // a lookup of the host name may still hang
    document
}

async fn get(url: Url, tls: ClientConfig) -> Result<Vec<u8>, String> {
    // The caller names the first URL, and a problem after a redirect must name its own.
    let context = Arc::new(Mutex::new(String::new()));
    let mut client = Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(redirect_policy(Arc::clone(&context)))
        .referer(false)
        .user_agent("mq")
        .timeout(DOWNLOAD_TIMEOUT);
    // Through a proxy, a request for loopback would leave this machine, perhaps without TLS.
    if is_loopback(&url) {
        client = client.no_proxy();
    }

    let document = match client.build().map_err(explain)?.get(url).send().await {
        Ok(response) => read_document(response).await,
        Err(error) => Err(explain(error)),
    };
    document.map_err(|problem| format!("{}{problem}", context.lock()))
}

/// Follows the redirects that [`check_redirect`] allows, and writes the latest target to `context`.
fn redirect_policy(context: Arc<Mutex<String>>) -> redirect::Policy {
    redirect::Policy::custom(move |attempt| {
        // The query may hold a signature, and the text gets into the log.
        *context.lock() = format!("redirected to {}: ", without_query(attempt.url().as_str()));
        match check_redirect(attempt.previous(), attempt.url()) {
            Ok(()) => attempt.follow(),
            Err(problem) => attempt.error(problem),
        }
    })
}

async fn read_document(mut response: Response) -> Result<Vec<u8>, String> {
    if response.status().is_redirection() {
        return Err(format!("the answer is {}, and names no location", response.status()));
    }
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
fn check_redirect(earlier: &[Url], target: &Url) -> Result<(), String> {
    if earlier.len() > REDIRECTS_MAX_COUNT {
        return Err(format!("there are more than {REDIRECTS_MAX_COUNT} redirects"));
    }
    check_url(target.as_str())?;
    if target.scheme() != "https" && earlier.iter().any(|url| url.scheme() == "https") {
        return Err("a redirect from https:// must lead to https://".to_owned());
    }
    Ok(())
}

fn without_query(url: &str) -> &str {
    url.split_once('?').map_or(url, |(start, _)| start)
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    //! Redirects to other machines, which no test may call.

    use super::{Url, check_redirect};

    #[test]
    fn a_redirect_never_gives_up_tls() {
        let remote = [Url::parse("https://id.example/").expect("a URL")];
        let local = [Url::parse("http://localhost/").expect("a URL")];
        for (from, target, is_followed) in [
            (&remote, "https://cdn.example/keys", true),
            (&remote, "http://cdn.example/keys", false),
            (&remote, "http://localhost/keys", false),
            (&remote, "file:///keys", false),
            (&local, "http://127.0.0.1/keys", true),
            (&local, "https://cdn.example/keys", true),
            (&local, "http://cdn.example/keys", false),
        ] {
            let target = Url::parse(target).expect("a URL");
            assert_eq!(check_redirect(from, &target).is_ok(), is_followed, "{} to {target}", from[0]);
        }
    }
}
