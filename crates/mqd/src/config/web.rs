//! The values of the keys under `http`: origins of web pages, and host names.
//!
//! Both are brought into the form in which browsers send them. An origin in another form would silently match no request.

use std::net::{Ipv4Addr, Ipv6Addr};

/// The longest host name that DNS allows, in bytes.
const HOST_BYTES_MAX: usize = 253;

/// Parses `http[s]://HOST[:PORT]`. The result is in lower case, and has no default port and no final slash.
pub(super) fn origin(text: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    let (scheme, rest) = text.split_once("://")?;
    let default_port = match scheme {
        "http" => 80,
        "https" => 443,
        _ => return None,
    };
    let authority = rest.strip_suffix('/').unwrap_or(rest);
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => {
            (host, port.parse::<u16>().ok().filter(|port| *port > 0)?)
        }
        _ => (authority, default_port),
    };
    let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => format!("[{}]", address.parse::<Ipv6Addr>().ok()?),
        None => is_host(host).then(|| host.to_owned())?,
    };
    Some(if port == default_port {
        format!("{scheme}://{host}")
    } else {
        format!("{scheme}://{host}:{port}")
    })
}

/// Parses a host name without a port, which may begin with `*.`. The result is in lower case.
pub(super) fn host(text: &str) -> Option<String> {
    is_host(text.strip_prefix("*.").unwrap_or(text)).then(|| text.to_ascii_lowercase())
}

/// Whether this is a name in ASCII, or an IPv4 address in its usual form. Browsers rewrite others, such as `127.1`.
fn is_host(text: &str) -> bool {
    let name = text.strip_suffix('.').unwrap_or(text);
    if name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return text.parse::<Ipv4Addr>().is_ok();
    }
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    name.len() <= HOST_BYTES_MAX && name.split('.').all(is_label)
}
