//! Where a store is, as users write it.

use reqwest::Url;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

/// The parameters that the URL of a bucket may have. URLs are shown, so none is a secret.
const PARAMETERS: [&str; 4] = ["checksums", "endpoint", "region", "virtual_hosted_style_request"];

/// Where a store is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A directory, which is created when it is first written to.
    Directory(PathBuf),
    /// `s3://`, `gs://` or `az://`, a bucket that exists, and a prefix.
    Bucket(Url),
}

impl FromStr for Location {
    /// Does not repeat the text, which may have a secret.
    type Err = String;

    fn from_str(text: &str) -> Result<Location, String> {
        let path = text.strip_prefix("file://").unwrap_or(text);
        let has_scheme = path.split_once(":/").is_some_and(|(scheme, _)| !scheme.contains('/'));
        if !has_scheme && !path.is_empty() {
            return Ok(Location::Directory(path.into()));
        }
        let url = Url::parse(text).ok().filter(|url| {
            ["s3", "gs", "az"].contains(&url.scheme()) && url.has_host() && url.port().is_none()
        });
        let url = url.ok_or("expected a directory, or s3://BUCKET/PREFIX, gs://… or az://…; another server is named by ?endpoint=URL")?;
        if text.contains('@') || url.query_pairs().any(|(name, _)| !PARAMETERS.contains(&&*name)) {
            return Err(format!(
                "the URL may have only the parameters {}; keys belong in a file of credentials",
                PARAMETERS.join(", ")
            ));
        }
        let is_http =
            |endpoint: &str| Url::parse(endpoint).is_ok_and(|it| matches!(it.scheme(), "http" | "https"));
        if url.query_pairs().any(|(name, value)| name == "endpoint" && !is_http(&value)) {
            return Err("the endpoint must begin with https:// or http://".to_owned());
        }
        if url.query_pairs().any(|(name, value)| name == "checksums" && value != "true" && value != "false") {
            return Err("checksums must be true or false".to_owned());
        }
        Ok(Location::Bucket(url))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Directory(path) => path.display().fmt(f),
            Location::Bucket(url) => url.fmt(f),
        }
    }
}
