//! Parses the addresses of brokers as people write them (`--brokers`, `MQ_BROKERS`).

/// The addresses to try, as `host:port`: from the option, else from the environment, else the default. An empty
/// variable counts as unset. An empty `--brokers` is refused: in `--brokers "$UNSET"` it is a mistake, and must not
/// lead to the default cluster.
pub fn endpoints(option: &[String]) -> Result<Vec<String>, String> {
    if !option.is_empty() {
        let parsed = parse_all(option).map_err(|problem| format!("--brokers: {problem}"))?;
        return match parsed.is_empty() {
            true => Err("--brokers names no broker: write host:port, or leave it out".to_owned()),
            false => Ok(parsed),
        };
    }
    let parsed =
        parse_all(&mq_client::endpoints_from_env()).map_err(|problem| format!("MQ_BROKERS: {problem}"))?;
    Ok(if parsed.is_empty() { vec![mq_client::DEFAULT_ENDPOINT.to_owned()] } else { parsed })
}

/// Parses each address and ignores empty ones, such as after a trailing comma.
fn parse_all(addresses: &[String]) -> Result<Vec<String>, String> {
    addresses
        .iter()
        .map(|address| address.trim())
        .filter(|address| !address.is_empty())
        .map(endpoint)
        .collect()
}

/// Normalizes an address to `host:port`. The port is optional, and `http://` in front is accepted.
pub fn endpoint(text: &str) -> Result<String, String> {
    if text.starts_with("https://") {
        return Err(format!("{text}: write host:port, and add --tls or --ca"));
    }
    mq_client::parse_endpoint(text).ok_or_else(|| {
        format!(
            "{text:?} is not a broker's address: write host, host:port or [::1]:port, and a comma between several"
        )
    })
}
