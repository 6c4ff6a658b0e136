//! A store in a bucket of S3, GCS or Azure. `object_store` signs the requests, pages lists, and repeats what fails with a
//! broken connection, 5xx or 429.

use crate::{Access, threads};
use bytes::Bytes;
use futures::TryStreamExt;
use mq_types::store::{Pending, Store, StoreError, Stored};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientOptions, GetOptions, ObjectStore, ObjectStoreExt, RetryConfig};
use reqwest::Url;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// How long an operation may take with its retries: a base, and more for each MiB. Lists have only the limit for each page.
const TIMEOUT: Duration = Duration::from_secs(20);
const TIMEOUT_PER_MIB: Duration = Duration::from_secs(4);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

/// Callers try again by themselves, and operators should soon hear what fails.
const RETRIES_COUNT: usize = 3;

/// How many characters of a store's answer an error repeats.
const MESSAGE_CHARS_MAX: usize = 400;

#[derive(Clone)]
pub(crate) struct Bucket {
    objects: Arc<dyn ObjectStore>,
    url: Arc<str>,
    credentials: Arc<[(String, String)]>,
}

impl Bucket {
    pub(crate) fn open(url: &Url, access: &Access) -> Result<Bucket, String> {
        #[expect(deprecated, reason = "the alternative to ring takes minutes to compile")]
        let _ = rustls::crypto::ring::default_provider().install_default(); // fails if there is one
        let credentials = access.credentials(url.scheme())?;
        let settings = url.query_pairs().into_owned().chain(credentials.iter().cloned());
        let client = client_options(url, access)?;
        let retry = RetryConfig {
            max_retries: RETRIES_COUNT,
            retry_timeout: REQUEST_TIMEOUT,
            ..RetryConfig::default()
        };
        let prefix = Path::from_url_path(url.path()).map_err(|error| error.to_string())?;
        let failed = |error| describe(&error, &credentials);
        macro_rules! build {
            ($builder:ty) => {{
                let mut builder =
                    if access.uses_machine_credentials { <$builder>::from_env() } else { <$builder>::new() };
                for (name, value) in settings {
                    builder = builder.with_config(name.parse().map_err(failed)?, value);
                }
                let built =
                    builder.with_url(url.as_str()).with_client_options(client).with_retry(retry).build();
                Arc::new(PrefixStore::new(built.map_err(failed)?, prefix))
            }};
        }
        let objects: Arc<dyn ObjectStore> = match url.scheme() {
            "s3" => build!(AmazonS3Builder),
            "gs" => build!(GoogleCloudStorageBuilder),
            _ => build!(MicrosoftAzureBuilder),
        };
        Ok(Bucket { objects, url: url.as_str().into(), credentials: credentials.into() })
    }

    /// `size_bytes`: how much the operation moves; `None`: unknown.
    fn run<T: Send + 'static, Work: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        key: &str,
        size_bytes: Option<u64>,
        work: impl FnOnce(Arc<dyn ObjectStore>, Path) -> Work,
    ) -> Pending<T> {
        let (Bucket { objects, url, credentials }, key) = (self.clone(), key.to_owned());
        let timeout =
            size_bytes.map_or(Duration::MAX, |bytes| TIMEOUT + TIMEOUT_PER_MIB * (bytes >> 20) as u32);
        let work = work(objects, Path::from(key.as_str()));
        threads::run(async move {
            let failed = |why: &str| StoreError::Failed(format!("{url}: {why}"));
            let done = tokio::time::timeout(timeout, work)
                .await
                .map_err(|_| failed("there was no answer in time"))?;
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
        let size_bytes = parts.iter().map(|part| part.len() as u64).sum();
        self.run(key, Some(size_bytes), |objects, path| async move {
            objects.put(&path, parts.into_iter().collect()).await.map(drop)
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
        self.run(directory, None, |objects, path| {
            objects
                .list(Some(&path))
                .map_ok(|meta| Stored { key: meta.location.into(), size_bytes: meta.size })
                .try_collect()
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

fn client_options(url: &Url, access: &Access) -> Result<ClientOptions, String> {
    let is_plain = url.query_pairs().any(|(name, value)| name == "endpoint" && value.starts_with("http://"));
    // The image has no certificates, and a client that looks for them fails there.
    let skips_system = access.ca_file.is_some() || (is_plain && !access.uses_machine_credentials);
    let options = ClientOptions::new()
        .with_timeout(REQUEST_TIMEOUT)
        .with_allow_http(is_plain)
        .with_no_system_certificates(skips_system);
    let Some(path) = &access.ca_file else { return Ok(options) };
    let pem = std::fs::read(path).map_err(|error| format!("could not read {}: {error}", path.display()))?;
    let authorities = Certificate::from_pem_bundle(&pem).ok().filter(|all| !all.is_empty());
    let authorities = authorities.ok_or_else(|| format!("{} has no certificate in PEM", path.display()))?;
    Ok(authorities.into_iter().fold(options, ClientOptions::with_root_certificate))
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
