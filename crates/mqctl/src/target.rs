//! The cluster that a command talks to, and how it logs in: from the options, the environment and the profile, in this
//! order.
//!
//! The profile in use counts only if no brokers are named. Otherwise its password would go to another cluster.

use std::{
    io::{self, IsTerminal},
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::Context;
use mq_client::{Credentials, Options, Tls, env_variable};
use mq_tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, read_certificates_pem, read_key_pem};

use crate::{
    cli::Globals,
    endpoint::endpoints,
    exit::usage,
    output::print_message,
    profile::{Connection, Profiles},
    session::options,
    text_input::read_secret,
};

/// Where to connect, and how.
pub(crate) struct Target {
    pub(crate) endpoints: Vec<String>,
    pub(crate) options: Options,
}

impl Target {
    pub(crate) fn of(globals: &Globals) -> anyhow::Result<Target> {
        let (given, options) = (&globals.connection, options(&globals.settings)?);
        if let Some(data_dir) = &globals.local {
            if *given != Connection::default() || globals.profile.is_some() {
                let hint = given
                    .password_file
                    .as_ref()
                    .map_or("", |_| "; a user's new password is --new-password-file");
                return Err(usage(format!(
                    "--local needs no brokers, no profile and no login: leave them out{hint}"
                )));
            }
            let socket = data_dir.join(mq_types::SOCKET_FILE);
            return Ok(Target { endpoints: vec![format!("unix:{}", socket.display())], options });
        }
        let profile = profile(globals)?;
        let brokers = if given.brokers.is_empty() { &profile.brokers } else { &given.brokers };
        let endpoints = endpoints(brokers).map_err(usage)?;
        let names_login = given.user.is_some() || given.token_file.is_some() || given.cert_dir.is_some();
        let (login, credentials) = match (names_login, env_variable("MQ_TOKEN"), env_variable("MQ_USER")) {
            (true, _, _) => (given, credentials(given, None)?),
            (_, Some(token), _) => (given, Some(Credentials::token(token))),
            (_, _, Some(user)) => {
                (given, credentials(&Connection { user: Some(user), ..given.clone() }, None)?)
            }
            _ => (&profile, credentials(&profile, given.password_file.as_deref())?),
        };
        let tls = tls(given, &profile, login.cert_dir.as_deref())?;
        if tls.is_none() && credentials.is_some() && !endpoints.iter().all(|at| is_loopback(at)) {
            globals.say("mqctl: the password or token is sent without TLS, so others may read it; see --ca");
        }
        Ok(Target { endpoints, options: Options { tls, credentials, ..options } })
    }
}

fn named_profile(globals: &Globals) -> Option<String> {
    globals.profile.clone().or_else(|| env_variable("MQ_PROFILE"))
}

fn names_brokers(globals: &Globals) -> bool {
    !globals.connection.brokers.is_empty() || env_variable("MQ_BROKERS").is_some()
}

/// What to try after a broker has refused the login.
pub(crate) fn login_hint(globals: &Globals) -> String {
    match (named_profile(globals), Profiles::read().ok().and_then(|profiles| profiles.current)) {
        (None, Some(current)) if names_brokers(globals) => {
            format!(
                "the profile {current} is not used with --brokers or MQ_BROKERS, unless you add --profile {current}"
            )
        }
        (Some(used), _) | (None, Some(used)) => {
            format!("the profile {used} is in use; mqctl profile list shows its login")
        }
        (None, None) => {
            "log in with --user, --token-file or --cert-dir; mqctl profile create saves these options"
                .to_owned()
        }
    }
}

/// The profile that applies, or an empty one.
fn profile(globals: &Globals) -> anyhow::Result<Connection> {
    let named = named_profile(globals);
    if named.is_none() && names_brokers(globals) {
        return Ok(Connection::default());
    }
    let profiles = Profiles::read()?;
    let Some(name) = named.as_ref().or(profiles.current.as_ref()) else { return Ok(Connection::default()) };
    profiles.get(name).cloned()
}

/// `cert_dir` is the directory of the certificate to log in with.
pub(crate) fn tls(
    given: &Connection,
    profile: &Connection,
    cert_dir: Option<&Path>,
) -> anyhow::Result<Option<Tls>> {
    let trust = |connection: &Connection| -> Option<Option<PathBuf>> {
        let beside = || connection.cert_dir.as_ref().map(|dir| Some(dir.join(CA_FILE)));
        connection.ca.clone().map(Some).or(connection.tls.then_some(None)).or_else(beside)
    };
    let Some(ca) =
        trust(given).or_else(|| env_variable("MQ_CA").map(|ca| Some(ca.into()))).or_else(|| trust(profile))
    else {
        return Ok(None);
    };
    let mut tls = Tls::default();
    if let Some(ca) = ca {
        tls = tls.with_ca_pem(read_certificates_pem(&ca)?);
    }
    if let Some(dir) = cert_dir {
        let certificate = read_certificates_pem(&dir.join(CERTIFICATE_FILE))?;
        tls = tls.with_identity_pem(certificate, read_key_pem(&dir.join(KEY_FILE))?);
    }
    Ok(Some(tls))
}

/// Refuses options that contradict each other, or lack their counterpart.
pub(crate) fn check_login(login: &Connection) -> anyhow::Result<()> {
    match (&login.user, &login.token_file, &login.password_file) {
        (Some(_), Some(_), _) => {
            Err(usage("--user and --token-file are two ways to log in: leave one of them out"))
        }
        (None, _, Some(_)) => Err(usage("--password-file needs --user")),
        _ => Ok(()),
    }
}

fn credentials(login: &Connection, password_file: Option<&Path>) -> anyhow::Result<Option<Credentials>> {
    let password_file = password_file.or(login.password_file.as_deref());
    check_login(&Connection { password_file: password_file.map(Path::to_owned), ..login.clone() })?;
    if let Some(path) = login.token_file.clone() {
        let first = read_secret(&path)?;
        return Ok(Some(Credentials::token_from(move || {
            read_secret(&path).unwrap_or_else(|_| first.clone())
        })));
    }
    let Some(user) = &login.user else { return Ok(None) };
    let password = match (password_file, env_variable("MQ_PASSWORD")) {
        (Some(path), _) => read_password(path)?,
        (None, Some(password)) => password,
        (None, None) => ask(&format!("Password of {user}: "), "give --password-file, or set MQ_PASSWORD")?,
    };
    Ok(Some(Credentials::password(user, &password)))
}

/// The password in a file. Spaces at its ends count, and no editor shows them, so the user is told.
pub(crate) fn read_password(path: &Path) -> anyhow::Result<String> {
    let password = read_secret(path)?;
    if password.trim() != password {
        print_message(&format!(
            "mqctl: the password in {} begins or ends with a space, which is part of the password",
            path.display()
        ));
    }
    Ok(password)
}

/// Asks for a password without showing it. `otherwise` says what to do where nobody can answer.
pub(crate) fn ask(prompt: &str, otherwise: &str) -> anyhow::Result<String> {
    if !io::stderr().is_terminal() {
        return Err(usage(format!(
            "a password is required, but there is no terminal to prompt on: {otherwise}"
        )));
    }
    rpassword::prompt_password(prompt).with_context(|| format!("could not ask for a password; {otherwise}"))
}

/// The password of `--from-user` in another system, such as Kafka.
pub(crate) fn from_password(file: Option<&Path>, user: &str, system: &str) -> anyhow::Result<String> {
    match (file, env_variable("MQ_FROM_PASSWORD")) {
        (Some(path), _) => read_password(path),
        (None, Some(password)) => Ok(password),
        (None, None) => ask(
            &format!("Password of {user} in {system}: "),
            "give --from-password-file, or set MQ_FROM_PASSWORD",
        ),
    }
}

pub(crate) fn is_loopback(endpoint: &str) -> bool {
    endpoint.starts_with("localhost:") || endpoint.parse().is_ok_and(|at: SocketAddr| at.ip().is_loopback())
}
