//! A store in a bucket of S3, GCS or Azure. `object_store` signs the requests, pages lists, and repeats what fails with a
//! broken connection, 5xx or 429.

use crate::link::Link;
use crate::paced::{Connector, Spread};
use crate::{Access, multipart, threads};
use bytes::Bytes;
use futures::TryStreamExt;
use mq_types::store::{Pending, Store, StoreError, Stored};
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    Certificate, ClientOptions, GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt, PutOptions, RetryConfig,
};
use reqwest::Url;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// How long one request may take, such as that for a page of a list. Large uploads have only the limit of the [`Link`].
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// Includes the DNS lookup, to which each dead name server adds 5 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(12);
const LARGE_BYTES_MIN: u64 = 1 << 20;

/// Callers try again by themselves, and operators should soon hear what fails.
const RETRIES_COUNT: usize = 3;

/// How many characters of a store's answer an error repeats.
const MESSAGE_CHARS_MAX: usize = 400;

#[derive(Clone)]
pub(crate) struct Bucket {
    objects: Arc<dyn ObjectStore>,
    url: Arc<str>,
    credentials: Arc<[(String, String)]>,
    link: Link,
    /// Whether this is a server of S3 other than Amazon's, and so may share the brokers' disks.
    may_share_disk: bool,
}

impl Bucket {
    pub(crate) fn open(url: &Url, access: &Access) -> Result<Bucket, String> {
        #[expect(deprecated, reason = "the alternative to ring takes minutes to compile")]
        let _ = rustls::crypto::ring::default_provider().install_default(); // fails if there is one
        let credentials = access.credentials(url.scheme())?;
        let settings = settings_of(url).chain(credentials.iter().cloned());
        let (client, uploads) = clients(url, access)?;
        let retry = RetryConfig {
            max_retries: RETRIES_COUNT,
            retry_timeout: REQUEST_TIMEOUT,
            ..RetryConfig::default()
        };
        let prefix = Path::from_url_path(url.path()).map_err(|error| error.to_string())?;
        let failed = |error| describe(&error, &credentials);
        macro_rules! build {
            ($builder:ty, $adjust:expr) => {{
                let mut builder =
                    if access.uses_machine_credentials { <$builder>::from_env() } else { <$builder>::new() };
                for (name, value) in settings {
                    builder = builder.with_config(name.parse().map_err(failed)?, value);
                }
                let builder = $adjust(builder).with_url(url.as_str()).with_retry(retry);
                let built =
                    builder.with_client_options(client).with_http_connector(Connector { uploads }).build();
                Arc::new(PrefixStore::new(built.map_err(failed)?, prefix))
            }};
        }
        let objects: Arc<dyn ObjectStore> = match url.scheme() {
            "s3" => build!(AmazonS3Builder, |builder| adjust_s3(builder, url)),
            "gs" => build!(GoogleCloudStorageBuilder, std::convert::identity),
            _ => build!(MicrosoftAzureBuilder, std::convert::identity),
        };
        Ok(Bucket {
            objects,
            url: url.as_str().into(),
            credentials: credentials.into(),
            link: Link::default(),
            may_share_disk: url.scheme() == "s3" && url.query_pairs().any(|(name, _)| name == "endpoint"),
        })
    }

    /// `size_bytes`: how much the operation moves; `None`: unknown.
    fn run<T: Send + 'static, Work: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        key: &str,
        size_bytes: Option<u64>,
        work: impl FnOnce(Arc<dyn ObjectStore>, Path) -> Work,
    ) -> Pending<T> {
        let Bucket { objects, url, credentials, link, .. } = self.clone();
        let key = key.to_owned();
        let work = work(objects, Path::from(key.as_str()));
        threads::run(async move {
            let failed = |why: &str| StoreError::Failed(format!("{url}: {why}"));
            let done = tokio::select! {
                done = work => done,
                () = link.timeout(size_bytes.unwrap_or(0)), if size_bytes.is_some() => {
                    return Err(failed("there was no answer in time"));
                }
            };
            done.map_err(|error| {
                let why = describe(&error, &credentials);
                // A bucket that is missing has the same status as an object.
                let has_bucket = !why.contains("NoSuchBucket") && !why.contains("ContainerNotFound");
                match error {
                    object_store::Error::NotFound { .. } if has_bucket => StoreError::Missing(key),
                    _ => failed(&why),
                }
            })
        })
    }
}

impl Store for Bucket {
    fn put(&self, key: &str, parts: Vec<Bytes>) -> Pending<()> {
        self.put_slowly(key, parts, 0)
    }

    fn put_slowly(&self, key: &str, parts: Vec<Bytes>, duration_ms: u64) -> Pending<()> {
        let size_bytes = parts.iter().map(|part| part.len() as u64).sum();
        let spread = Spread(Duration::from_millis(duration_ms));
        let mut options = PutOptions::default();
        if size_bytes >= LARGE_BYTES_MIN {
            options.extensions.insert(spread);
        }
        let tries_parts = self.may_share_disk && duration_ms > 0 && size_bytes > multipart::PART_BYTES as u64;
        self.run(key, Some(size_bytes), |objects, path| async move {
            if tries_parts {
                match multipart::put(&*objects, &path, parts.clone(), spread).await {
                    Ok(()) => return Ok(()),
                    // Not every server takes parts, and not every policy allows them.
                    Err(error) => {
                        tracing::debug!(%path, %error, "an upload in parts has failed; sending it whole");
                    }
                }
            }
            objects.put_opts(&path, parts.into_iter().collect(), options).await.map(drop)
        })
    }

    fn get(&self, key: &str, bytes: Option<Range<u64>>) -> Pending<Bytes> {
        self.run(key, bytes.as_ref().map(|bytes| bytes.end - bytes.start), |objects, path| async move {
            match objects
                .get_opts(&path, GetOptions { range: bytes.map(Into::into), ..GetOptions::default() })
                .await
            {
                Err(error) if error.to_string().contains("InvalidRange") => Ok(Bytes::new()),
                found => found?.bytes().await,
            }
        })
    }

    fn list(&self, directory: &str) -> Pending<Vec<Stored>> {
        self.run(directory, None, |objects, path| objects.list(Some(&path)).map_ok(stored).try_collect())
    }

    fn list_after(&self, directory: &str, after: &str) -> Pending<Vec<Stored>> {
        self.run(directory, None, |objects, path| {
            objects.list_with_offset(Some(&path), &Path::from(after)).map_ok(stored).try_collect()
        })
    }

    fn list_top(&self) -> Pending<Vec<String>> {
        self.run("", Some(0), |objects, _| async move {
            Ok(objects
                .list_with_delimiter(None)
                .await?
                .common_prefixes
                .into_iter()
                .map(String::from)
                .collect())
        })
    }

    fn delete(&self, key: &str) -> Pending<()> {
        self.run(key, Some(0), |objects, path| async move {
            match objects.delete(&path).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                deleted => deleted,
            }
        })
    }
}

fn stored(meta: ObjectMeta) -> Stored {
    Stored { key: meta.location.into(), size_bytes: meta.size }
}

/// The URL's parameters as `object_store` names them. For GCS, its name for the endpoint is `base_url`.
fn settings_of(url: &Url) -> impl Iterator<Item = (String, String)> {
    let parameters = url.query_pairs().into_owned().filter(|(name, _)| name != "checksums");
    parameters.map(|(name, value)| {
        if url.scheme() == "gs" && name == "endpoint" {
            ("base_url".to_owned(), value.trim_end_matches('/').to_owned())
        } else {
            (name, value)
        }
    })
}

/// Objects are deleted one at a time anyway, and many servers lack `DeleteObjects`. Object Lock demands checksums.
fn adjust_s3(builder: AmazonS3Builder, url: &Url) -> AmazonS3Builder {
    let builder = builder.with_disable_bulk_delete(true);
    if url.query_pairs().any(|(name, value)| name == "checksums" && value == "false") {
        return builder;
    }
    builder.with_checksum_algorithm(Checksum::SHA256)
}

/// The options of the HTTP client of `object_store`, and a client for large uploads that trusts the same authorities.
fn clients(url: &Url, access: &Access) -> Result<(ClientOptions, reqwest::Client), String> {
    let is_plain = url.query_pairs().any(|(name, value)| name == "endpoint" && value.starts_with("http://"));
    // The image has no certificates, and a client that looks for them fails there.
    let skips_system = access.ca_file.is_some() || (is_plain && !access.uses_machine_credentials);
    let mut options = ClientOptions::new()
        .with_timeout(REQUEST_TIMEOUT)
        .with_connect_timeout(CONNECT_TIMEOUT)
        .with_allow_http(is_plain)
        .with_no_system_certificates(skips_system);
    let mut uploads =
        reqwest::Client::builder().http1_only().https_only(!is_plain).connect_timeout(CONNECT_TIMEOUT);

    let mut authorities = Vec::new();
    if let Some(path) = &access.ca_file {
        let pem = std::fs::read(path).and_then(|bytes| Ok(mq_types::pem::decode(&bytes)?.into_bytes()));
        let pem = pem.map_err(|error| format!("could not read {}: {error}", path.display()))?;
        authorities = reqwest::Certificate::from_pem_bundle(&pem).unwrap_or_default();
        if authorities.is_empty() {
            return Err(format!("{} has no certificate in PEM", path.display()));
        }
        let same = Certificate::from_pem_bundle(&pem).map_err(|error| error.to_string())?;
        options = same.into_iter().fold(options, ClientOptions::with_root_certificate);
    }
    if skips_system {
        uploads = uploads.tls_certs_only(authorities);
    }
    Ok((options, uploads.build().map_err(|error| format!("there is no HTTP client: {error}"))?))
}

/// The cause of an error for people. Servers repeat parts of the request in their answers, and URLs may have signatures.
fn describe(error: &object_store::Error, credentials: &[(String, String)]) -> String {
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    let (whole, root) = (error.to_string(), causes.last().map(ToString::to_string).unwrap_or_default());
    let element = |name: &str| Some(whole.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let text =
        element("Code").map_or(root, |code| format!("{code}: {}", element("Message").unwrap_or_default()));
    let text = credentials.iter().fold(text, |text, (_, secret)| text.replace(secret, "***"));
    let words = text.split_whitespace().map(|word| word.split('?').next().unwrap_or_default());
    Vec::from_iter(words)
        .join(" ")
        .chars()
        .filter(|char| !char.is_control())
        .take(MESSAGE_CHARS_MAX)
        .collect()
}
