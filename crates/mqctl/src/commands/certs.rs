//! `mqctl generate certs`: all that a first cluster needs, in one directory.
//!
//! ```text
//! ca.crt, ca.key                  the cluster's CA; made once
//! cluster.name                    is in the certificate of every broker; made once
//! admin.password                  for security.initial_password_file; made once
//! HOST/tls.crt, tls.key, ca.crt   for each broker; USER/ likewise for each client
//! ```

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File, Permissions},
    io::Write,
    net::IpAddr,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt},
    path::Path,
    time::{Duration, SystemTime},
};

use anyhow::{Context, ensure};
use mq_tls::{
    BrokerName, CA_FILE, Holder, Issued, Issuer, KEY_FILE, KeyPair, read_certificates_pem, read_key_pem,
};

use super::user::random_password;
use crate::{
    cli::{Globals, access::GenerateCerts},
    exit::usage,
    text_input::read_text,
};

pub(super) const CA_KEY_FILE: &str = "ca.key";
const CLUSTER_FILE: &str = "cluster.name";
const PASSWORD_FILE: &str = "admin.password";
/// Every broker's certificate has these names too, for clients on its own machine and ports that Docker publishes.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
pub(super) const PRIVATE: u32 = 0o600;
pub(super) const READABLE: u32 = 0o644;

pub(super) fn run(globals: &Globals, args: &GenerateCerts) -> anyhow::Result<()> {
    let brokers = brokers(&globals.connection.brokers, &args.dir)?;
    check_names(&brokers, args)?;
    let hosts = brokers.iter().map(|(_, host)| hosts_of(host, args)).collect::<anyhow::Result<Vec<_>>>()?;
    let dir = &args.dir;
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .with_context(|| format!("could not create {}", dir.display()))?;
    ensure!(
        is_closed(dir) || !args.for_containers,
        "others can enter {0}, and could read the keys: chmod 700 {0}",
        dir.display()
    );
    let mut lines = Vec::new();
    let issuer = issuer(dir, &mut lines)?;
    let expires_at = SystemTime::now() + Duration::from_secs(args.days * 24 * 3600);
    let mode = if args.for_containers { READABLE } else { PRIVATE };
    for (&(id, host), hosts) in brokers.iter().zip(&hosts) {
        let name = &BrokerName { cluster: cluster_name(dir)?, id };
        let own = dir.join(host);
        write_holder(
            &issuer,
            &own,
            Holder::Broker { name, hosts },
            expires_at,
            mode | kept_key_mode(dir, &own),
        )?;
        lines.push(format!("{0}: for mqd --broker-id {id} --tls-dir {0}", own.display()));
        lines.push(format!("  valid for {}", hosts.join(", ")));
    }
    for user in &args.clients {
        let own = dir.join(user);
        write_holder(&issuer, &own, Holder::User(user), expires_at, kept_key_mode(dir, &own))?;
        lines.push(format!("{0}: user {user} logs in with mqctl --cert-dir {0}", own.display()));
    }
    let password = dir.join(PASSWORD_FILE);
    if !brokers.is_empty() && !password.exists() {
        write_new(&password, &format!("{}\n", random_password()), mode)?;
        lines.push(format!(
            "{}: for security.initial_password_file, which creates the user admin if there are no users yet",
            password.display()
        ));
    } else if args.for_containers && password.exists() {
        fs::set_permissions(&password, Permissions::from_mode(mode))?;
    }
    lines.iter().for_each(|line| globals.say(line));
    globals.say(&format!("the certificates are valid for {} days", args.days));
    Ok(())
}

/// The hosts for a broker's next certificate. Those of its current one stay, because clients may be using them.
fn hosts_of(broker: &str, args: &GenerateCerts) -> anyhow::Result<Vec<String>> {
    let current = Issued::read(&args.dir.join(broker))
        .context("the current host names are unknown; delete this file, and list them in --hosts")?;
    let mut hosts =
        BTreeSet::from_iter(current.iter().flat_map(|issued| &issued.hosts).map(|host| canonical(host)));
    for host in &args.remove_hosts {
        hosts.remove(&canonical(host));
    }

    hosts.extend(args.hosts.iter().map(String::as_str).chain(LOOPBACK).chain([broker]).map(canonical));
    Ok(hosts.into_iter().collect())
}

/// One spelling for each host: names are case-insensitive, and an IPv6 address has many forms.
fn canonical(host: &str) -> String {
    host.parse::<IpAddr>().map_or_else(|_| host.to_ascii_lowercase(), |address| address.to_string())
}

/// Whether only its owner can enter a directory.
fn is_closed(dir: &Path) -> bool {
    fs::metadata(dir).is_ok_and(|found| found.permissions().mode() & 0o077 == 0)
}

/// The file mode for the next key in the holder's directory `own`. A container that can read the current key must be able
/// to read its replacement.
pub(super) fn kept_key_mode(dir: &Path, own: &Path) -> u32 {
    let is_readable =
        fs::metadata(own.join(KEY_FILE)).is_ok_and(|key| key.permissions().mode() & 0o777 == READABLE);
    if is_readable && is_closed(dir) { READABLE } else { PRIVATE }
}

/// Issues a certificate into the holder's directory `own`.
pub(super) fn write_holder(
    issuer: &Issuer,
    own: &Path,
    holder: Holder<'_>,
    expires_at: SystemTime,
    key_mode: u32,
) -> anyhow::Result<()> {
    let issued = issuer
        .issue(holder, expires_at)
        .with_context(|| format!("could not make the certificate for {}", own.display()))?;
    issuer
        .write_directory(own, &issued, key_mode)
        .with_context(|| format!("could not write {}", own.display()))?;
    if key_mode == READABLE {
        fs::set_permissions(own, Permissions::from_mode(0o755))?; // whatever the umask is
    }
    Ok(())
}

/// Parses `HOST` and `ID=HOST`. A host keeps the id that it has in `dir`; a new one gets the next after all others.
fn brokers<'given>(given: &'given [String], dir: &Path) -> anyhow::Result<Vec<(u32, &'given str)>> {
    let id_in = |dir: &Path| mq_tls::broker_in(dir).map(|name| name.id);
    let last_known =
        fs::read_dir(dir).into_iter().flatten().flatten().filter_map(|entry| id_in(&entry.path())).max();
    let mut brokers: Vec<(u32, &str)> = Vec::new();
    for text in given.iter().map(|text| text.trim()).filter(|text| !text.is_empty()) {
        let next = brokers.iter().map(|(id, _)| *id).chain(last_known).max().unwrap_or(0).checked_add(1);
        let (id, host) = match text.split_once('=') {
            Some((id, host)) => (id.parse().ok(), host),
            None => (id_in(&dir.join(text)).or(next), text),
        };
        let id = id.filter(|id| *id > 0 && brokers.iter().all(|(other, _)| other != id));
        brokers.push((
            id.ok_or_else(|| usage(format!("--brokers {text}: each broker needs an id of its own, from 1")))?,
            host,
        ));
    }
    Ok(brokers)
}

/// Each name becomes a directory, so none may lead elsewhere or be used twice.
fn check_names(brokers: &[(u32, &str)], args: &GenerateCerts) -> anyhow::Result<()> {
    let is_plain = |name: &str, further: &str| {
        name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.chars().all(|next| next.is_ascii_alphanumeric() || further.contains(next))
    };
    let is_host = |host: &str| host.parse::<IpAddr>().is_ok() || is_plain(host, ".-_");
    let hosts = brokers.iter().map(|(_, host)| *host);
    let mut all_hosts =
        hosts.clone().chain(args.hosts.iter().map(|host| host.strip_prefix("*.").unwrap_or(host)));
    if let Some(host) = all_hosts.find(|host| !is_host(host)) {
        return Err(usage(format!(
            "{host:?} is not a valid host: use a name or an IP address, without a port"
        )));
    }
    if let Some(user) = args.clients.iter().find(|user| !is_plain(user, ".-_@")) {
        return Err(usage(format!("--clients {user:?}: use letters, digits, '.', '-', '_' and '@'")));
    }
    let mut names = BTreeSet::from([CA_FILE, CA_KEY_FILE, CLUSTER_FILE, PASSWORD_FILE]);
    match hosts.chain(args.clients.iter().map(String::as_str)).find(|name| !names.insert(name)) {
        Some(name) => {
            Err(usage(format!("{name} is named twice; each broker and client needs a name of its own")))
        }
        None if brokers.is_empty() && args.clients.is_empty() => {
            Err(usage("specify who the certificates are for: --brokers mq1,mq2,mq3, or --clients USER"))
        }
        None => Ok(()),
    }
}

/// The CA in the directory, or a new one. Never replaces one: all certificates that it has signed would stop working.
fn issuer(dir: &Path, lines: &mut Vec<String>) -> anyhow::Result<Issuer> {
    let (certificate, key) = (dir.join(CA_FILE), dir.join(CA_KEY_FILE));
    if certificate.exists() || key.exists() {
        return load_issuer(dir, CA_KEY_FILE);
    }
    let issuer = Issuer::generate()?;
    write_new(&key, &issuer.key_pair().key, PRIVATE)?;
    write_new(&certificate, &issuer.key_pair().certificate, READABLE)?;
    lines.push(format!("{0}: a new CA; clients trust it, as in mqctl --ca {0}", certificate.display()));
    lines.push(format!(
        "{}: keep it safe and off the brokers; it can be used to impersonate any user or broker",
        key.display()
    ));
    Ok(issuer)
}

/// The CA in the directory whose key is in the file `key_file`.
pub(super) fn load_issuer(dir: &Path, key_file: &str) -> anyhow::Result<Issuer> {
    let certificate = read_certificates_pem(&dir.join(CA_FILE))?;
    let key = read_key_pem(&dir.join(key_file))?;
    Issuer::load(KeyPair { certificate, key })
        .with_context(|| format!("the CA in {} cannot be used", dir.display()))
}

/// Brokers accept only certificates with the name that their own has, so a CA can be copied to serve another cluster.
fn cluster_name(dir: &Path) -> anyhow::Result<String> {
    let path = dir.join(CLUSTER_FILE);
    if !path.exists() {
        write_new(&path, &format!("{:016x}\n", rand::random::<u64>()), READABLE)?;
    }
    let name = read_text(&path)?.trim().to_owned();
    ensure!(
        !name.is_empty() && !name.contains(char::is_whitespace),
        "{} must have one word: the CLUSTER in the URI urn:mq:CLUSTER:broker:ID of the brokers' certificates",
        path.display()
    );
    Ok(name)
}

fn write_new(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    let written =
        File::options().write(true).create_new(true).mode(PRIVATE).open(path).and_then(|mut file| {
            file.set_permissions(Permissions::from_mode(mode))?;
            file.write_all(text.as_bytes())?;
            file.sync_all()
        });
    written.with_context(|| format!("could not write {}", path.display()))
}
