//! `mqctl generate certs --rotate-ca`: replaces a cluster's CA without downtime.
//!
//! Files reach the brokers and clients at different times. The rotation therefore has three steps, and the files of each
//! step work together with those of the step before. An interrupted step can be repeated.
//!
//! ```text
//! after     ca.crt      ca.key, and signer of each tls.crt    additional files
//! start     old, new    old                                   old-ca.crt, new-ca.key
//! switch    old, new    new                                   old-ca.crt
//! finish    new         new
//! ```

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Context, bail};
use mq_tls::{CA_FILE, Holder, Issued, Issuer, read_certificates_pem};

use super::certs::{CA_KEY_FILE, PRIVATE, READABLE, kept_key_mode, load_issuer, write_holder};
use crate::cli::{Globals, access::RotationStep};

/// The certificate to remove in the end. `ca.crt` may also list CAs that the operator has added, and those stay.
const OLD_CA_FILE: &str = "old-ca.crt";
const NEW_KEY_FILE: &str = "new-ca.key";

/// A certificate directory, as a step finds it.
struct Rotation<'dir> {
    dir: &'dir Path,
    issuer: Issuer,
    /// The certificate of the CA that is being replaced.
    old_ca: String,
    /// The directory and the certificate of each broker and client.
    holders: Vec<(PathBuf, Issued)>,
}

pub(super) fn run(globals: &Globals, dir: &Path, step: RotationStep) -> anyhow::Result<()> {
    let rotation = Rotation::read(dir)?;
    match (rotation.next_step(), step) {
        (RotationStep::Start, RotationStep::Start) => rotation.start(globals),
        (RotationStep::Switch, RotationStep::Switch) => rotation.switch(globals),
        (RotationStep::Finish, RotationStep::Finish) => rotation.finish(globals),
        (RotationStep::Start, _) => {
            bail!("no CA rotation is in progress; the first step is --rotate-ca start")
        }
        (RotationStep::Switch, _) => {
            bail!("a CA rotation is in progress; its next step is --rotate-ca switch")
        }
        (RotationStep::Finish, _) => {
            bail!("a CA rotation is in progress; its next step is --rotate-ca finish")
        }
    }
}

impl Rotation<'_> {
    fn read(dir: &Path) -> anyhow::Result<Rotation<'_>> {
        let issuer = load_issuer(dir, CA_KEY_FILE)?;
        let old_ca_file = dir.join(OLD_CA_FILE);
        let old_ca = if old_ca_file.exists() {
            read_certificates_pem(&old_ca_file)?
        } else {
            issuer.signing_certificate().to_owned()
        };

        let mut holders = Vec::new();
        for entry in fs::read_dir(dir).with_context(|| format!("could not list {}", dir.display()))? {
            let own = entry?.path();
            if let Some(issued) = Issued::read(&own)? {
                holders.push((own, issued));
            }
        }
        holders.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(Rotation { dir, issuer, old_ca, holders })
    }

    /// Only the last file operation of a step changes the result.
    fn next_step(&self) -> RotationStep {
        if self.dir.join(NEW_KEY_FILE).exists() {
            RotationStep::Switch
        } else if self.old_ca == self.issuer.signing_certificate() {
            RotationStep::Start
        } else {
            RotationStep::Finish
        }
    }

    fn start(&self, globals: &Globals) -> anyhow::Result<()> {
        let new = Issuer::generate()?;
        replace(&self.dir.join(OLD_CA_FILE), &self.old_ca, READABLE)?;
        self.trust(&format!("{}{}", self.issuer.key_pair().certificate, new.signing_certificate()))?;
        replace(&self.dir.join(NEW_KEY_FILE), &new.key_pair().key, PRIVATE)?;

        globals.say("every ca.crt now contains the old CA and a new one");
        globals.say("deploy ca.crt to all brokers and clients, and then continue with --rotate-ca switch");
        Ok(())
    }

    fn switch(&self, globals: &Globals) -> anyhow::Result<()> {
        let new = load_issuer(self.dir, NEW_KEY_FILE)?;
        for (own, issued) in self.holders.iter().filter(|(_, issued)| issued.names_issuer(&self.old_ca)) {
            let broker = issued.certificate.broker();
            let holder = match (&broker, &issued.certificate.common_name) {
                (Some(name), _) => Holder::Broker { name, hosts: &issued.hosts },
                (None, Some(user)) => Holder::User(user),
                (None, None) => {
                    bail!("{} belongs to neither a broker nor a user; move it away", own.display())
                }
            };
            // A later expiry would restore the access of a client whose certificate was meant to run out.
            let expires_at = UNIX_EPOCH + Duration::from_millis(issued.certificate.expires_at_ms.try_into()?);
            write_holder(&new, own, holder, expires_at, kept_key_mode(self.dir, own))?;
            globals
                .say(&format!("{}: reissued by the new CA, with the same names and expiry", own.display()));
        }

        let key = self.dir.join(CA_KEY_FILE);
        fs::rename(self.dir.join(NEW_KEY_FILE), &key)
            .with_context(|| format!("could not replace {}", key.display()))?;
        globals.say("deploy the certificates and keys, and then continue with --rotate-ca finish");
        Ok(())
    }

    fn finish(&self, globals: &Globals) -> anyhow::Result<()> {
        if let Some((own, _)) = self.holders.iter().find(|(_, issued)| issued.names_issuer(&self.old_ca)) {
            bail!(
                "{} still has a certificate from the old CA; renew it, or delete the directory",
                own.display()
            );
        }
        self.trust(&self.issuer.key_pair().certificate.replace(&self.old_ca, ""))?;

        let old_ca_file = self.dir.join(OLD_CA_FILE);
        fs::remove_file(&old_ca_file)
            .with_context(|| format!("could not delete {}", old_ca_file.display()))?;
        globals.say("the old CA is removed from every ca.crt; deploy ca.crt to all brokers and clients");
        Ok(())
    }

    /// Writes these CA certificates into every `ca.crt`.
    fn trust(&self, authorities: &str) -> anyhow::Result<()> {
        for (own, _) in &self.holders {
            replace(&own.join(CA_FILE), authorities, READABLE)?;
        }
        replace(&self.dir.join(CA_FILE), authorities, READABLE)
    }
}

fn replace(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    mq_tls::replace_file(path, text, mode).with_context(|| format!("could not write {}", path.display()))
}
