//! `mqctl profile`.

use std::path::{self, PathBuf};

use mq_client::env_variable;

use super::auth::listed;
use crate::{
    cli::Globals,
    endpoint::endpoints,
    exit::usage,
    output::{Output, yes_or_no},
    profile::{Connection, Profiles},
    table::Table,
    target::{check_login, tls},
    text_input::read_secret,
};

/// Checks the files that the profile names, but does not connect: the cluster need not run yet.
pub(super) fn create(globals: &Globals, name: String) -> anyhow::Result<()> {
    let given = &globals.connection;
    if name.trim().is_empty() || globals.local.is_some() || globals.profile.is_some() {
        return Err(usage("a profile needs a name, and cannot have --local or --profile"));
    }
    check_login(given)?;
    tls(given, &Connection::default(), given.cert_dir.as_deref())?;
    [&given.password_file, &given.token_file]
        .into_iter()
        .flatten()
        .try_for_each(|path| read_secret(path).map(drop))?;
    let absolute = |path: &Option<PathBuf>| path.as_ref().map(path::absolute).transpose();
    let profile = Connection {
        brokers: endpoints(&given.brokers).map_err(usage)?,
        ca: absolute(&given.ca)?,
        cert_dir: absolute(&given.cert_dir)?,
        password_file: absolute(&given.password_file)?,
        token_file: absolute(&given.token_file)?,
        ..given.clone()
    };
    let mut profiles = Profiles::read()?;
    let verb = if profiles.profiles.insert(name.clone(), profile).is_some() { "replaced" } else { "created" };
    switch(globals, profiles, &format!("{verb} profile {name}, and using it from now on"), name)
}

pub(super) fn use_from_now_on(globals: &Globals, name: String) -> anyhow::Result<()> {
    let profiles = Profiles::read()?;
    profiles.get(&name)?;
    switch(globals, profiles, &format!("using profile {name} from now on"), name)
}

fn switch(globals: &Globals, profiles: Profiles, done: &str, name: String) -> anyhow::Result<()> {
    Profiles { current: Some(name), ..profiles }.write()?;
    globals.say(done);
    for set in ["MQ_BROKERS", "MQ_PROFILE"].into_iter().filter(|name| env_variable(name).is_some()) {
        globals.say(&format!("but {set} is set, and takes precedence: unset {set}"));
    }
    Ok(())
}

pub(super) fn list(output: Output) -> anyhow::Result<()> {
    let profiles = Profiles::read()?;
    output.print(&profiles, |_| {
        Table::of(&profiles.profiles)
            .column("PROFILE", |(name, _)| name)
            .column("IN-USE", |(name, _)| yes_or_no(profiles.current.as_ref() == Some(name)))
            .column("BROKERS", |(_, it)| listed(&it.brokers))
            .column("TLS", |(_, it)| yes_or_no(it.tls || it.ca.is_some() || it.cert_dir.is_some()))
            .column("LOGIN", |(_, it)| login(it))
            .text()
    })
}

fn login(profile: &Connection) -> &str {
    match profile {
        Connection { user: Some(user), .. } => user,
        Connection { token_file: Some(_), .. } => "token",
        Connection { cert_dir: Some(_), .. } => "certificate",
        _ => "-",
    }
}

pub(super) fn delete(globals: &Globals, name: &str) -> anyhow::Result<()> {
    let mut profiles = Profiles::read()?;
    profiles.get(name)?;
    profiles.profiles.remove(name);
    profiles.current.take_if(|current| current == name);
    profiles.write()?;
    globals.say(&format!("deleted profile {name}"));
    Ok(())
}
