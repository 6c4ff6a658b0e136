//! A hidden file in the data directory, in which a broker remembers what it applied at its last start.

use anyhow::Context;
use mq_broker::BrokerSession;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The file has the cluster's ID on its first line, followed by the remembered text.
pub(super) struct LastStartFile {
    path: PathBuf,
    /// A directory that was emptied with `rm *` keeps its hidden files, which say nothing about a new cluster.
    cluster_id: String,
}

impl LastStartFile {
    pub(super) fn new(session: &BrokerSession, data_dir: &Path, name: &str) -> LastStartFile {
        LastStartFile { path: data_dir.join(name), cluster_id: session.image().cluster_id.clone() }
    }

    /// `None`: this broker remembers nothing about this cluster.
    pub(super) fn read(&self) -> anyhow::Result<Option<String>> {
        let text = match fs::read_to_string(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.with_context(|| format!("could not read {}", self.path.display()))?,
        };
        let own = text.split_once('\n').filter(|(cluster_id, _)| *cluster_id == self.cluster_id);
        Ok(own.map(|(_, remembered)| remembered.to_owned()))
    }

    pub(super) fn write(&self, text: &str) -> anyhow::Result<()> {
        let write = || {
            mq_broker::tls::replace_file(&self.path, &format!("{}\n{text}", self.cluster_id), 0o600)?;
            File::open(self.path.parent().expect("the file is in the data directory"))?.sync_all()
        };
        write().with_context(|| format!("could not write {}", self.path.display()))
    }
}
