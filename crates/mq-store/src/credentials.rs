//! The keys of a bucket: from a file, or else from the environment. Those of the machine only on request, since looking for
//! them calls a metadata address.

use std::path::{Path, PathBuf};

/// For each scheme, the variables that are read. The first ones, up to the count, each prove a right without any call.
const VARIABLES: [(&str, usize, &[&str]); 3] = [
    ("s3", 1, &["AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN"]),
    ("gs", 2, &["GOOGLE_SERVICE_ACCOUNT_PATH", "GOOGLE_SERVICE_ACCOUNT_KEY"]),
    ("az", 2, &["AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_SAS_KEY", "AZURE_STORAGE_ACCOUNT_NAME"]),
];

/// How a bucket is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// A file with lines like `AWS_ACCESS_KEY_ID=…`; `None`: the environment has these variables.
    pub credentials_file: Option<PathBuf>,
    /// Whether the role of the machine, container or pod may be used.
    pub uses_machine_credentials: bool,
    /// The certificate authorities of the store; `None`: the system's.
    pub ca_file: Option<PathBuf>,
}

impl Access {
    /// The credentials for a scheme, under the names that `object_store` has for them.
    pub(crate) fn credentials(&self, scheme: &str) -> Result<Vec<(String, String)>, String> {
        let (_, proving_count, names) =
            VARIABLES.into_iter().find(|row| row.0 == scheme).ok_or("the scheme is unknown")?;
        let mut found = match &self.credentials_file {
            Some(path) => read(path)?,
            None => names
                .iter()
                .filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?)))
                .collect(),
        };
        found.retain(|(name, value)| names.contains(&name.as_str()) && !value.is_empty());
        if !self.uses_machine_credentials
            && !found.iter().any(|(name, _)| names[..proving_count].contains(&name.as_str()))
        {
            return Err(format!(
                "there are no credentials; give {} in a file of credentials or in the environment, or allow those of the machine",
                names.join(", ")
            ));
        }
        if let Some((name, _)) = found
            .iter()
            .find(|(name, value)| name.starts_with("AWS") && !value.bytes().all(|it| it.is_ascii_graphic()))
        {
            return Err(format!("{name} has a space, or a character that is not ASCII"));
        }
        Ok(found.into_iter().map(|(name, value)| (name.to_lowercase(), value)).collect())
    }
}

/// Takes files for shells and for Docker, and AWS's own with one profile.
fn read(path: &Path) -> Result<Vec<(String, String)>, String> {
    let failed =
        |why: &dyn std::fmt::Display| format!("could not read the credentials in {}: {why}", path.display());
    let bytes = std::fs::read(path).map_err(|error| failed(&error))?;
    let mut found = Vec::<(String, String)>::new();
    for (number, line) in
        (1..).zip(mq_types::text::decode(&bytes).map_err(|error| failed(&error))?.lines().map(str::trim))
    {
        if line.is_empty() || line.starts_with(['#', '[']) {
            continue;
        }
        let (name, value) =
            line.split_once('=').ok_or_else(|| failed(&format_args!("line {number} is not NAME=VALUE")))?;
        let name = name.trim_start_matches("export ").trim().to_uppercase();
        if found.iter().any(|(earlier, _)| *earlier == name) {
            return Err(failed(&format_args!("line {number} repeats a name")));
        }
        found.push((name, value.trim().trim_matches(['"', '\'']).to_owned()));
    }
    Ok(found)
}
