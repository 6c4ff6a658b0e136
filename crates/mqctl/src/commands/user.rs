//! `mqctl user` and `mqctl role`.

use anyhow::ensure;
use mq_client::v1;
use rand::distr::{Alphanumeric, SampleString};

use super::auth::{call, listed, report};
use crate::{
    cli::access::{Change, Deletion, NamedChange, NewPassword, UserAlter, UserCreate},
    cli::auth_mode::AuthMode,
    exit::usage,
    json::access as json,
    output::yes_or_no,
    session::Session,
    table::Table,
    target::{ask, read_password},
};

/// About 143 bits.
const GENERATED_PASSWORD_CHARS: usize = 24;

pub(super) async fn create(session: &Session, args: UserCreate) -> anyhow::Result<()> {
    let UserCreate { user: NamedChange { name, change }, roles, auth_mode, password: source } = args;
    let mode = auth_mode.map_or(v1::Mode::Unspecified, v1::Mode::from);
    let mut request = v1::CreateUserRequest {
        name: name.clone(),
        password: None,
        roles,
        validate_only: true,
        auth_mode: mode.into(),
    };
    // Nobody should type a password twice only to hear that the name is taken.
    call(session, session.client.create_user(request.clone())).await?;
    let is_first = call(session, session.client.describe_access()).await?.users.is_empty();
    let password = new_password(&source, &name, true)?;
    (request.password, request.validate_only) = (password.clone(), change.dry_run);
    call(session, session.client.create_user(request)).await?;
    report_user(session, change, "create", &name, password.as_deref().filter(|_| source.generate_password))?;
    if is_first && !change.dry_run {
        session.say(match auth_mode {
            None | Some(AuthMode::Enforce) => "the brokers now enforce ACLs, so every client must log in",
            Some(AuthMode::Observe | AuthMode::Open) => "once all clients log in, run mqctl auth enforce",
        });
    }
    Ok(())
}

pub(super) async fn alter(session: &Session, args: UserAlter) -> anyhow::Result<()> {
    let UserAlter { user: NamedChange { name, change }, grant, revoke, password: source } = args;
    let password = new_password(&source, &name, false)?;
    if password.is_none() && !source.no_password && grant.is_empty() && revoke.is_empty() {
        return Err(usage(
            "specify what to change: --grant, --revoke, or one of the options for the password",
        ));
    }
    let request = v1::AlterUserRequest {
        name: name.clone(),
        password: password.clone(),
        remove_password: source.no_password,
        grant_roles: grant,
        revoke_roles: revoke,
        validate_only: change.dry_run,
    };
    call(session, session.client.alter_user(request)).await?;
    report_user(session, change, "change", &name, password.as_deref().filter(|_| source.generate_password))
}

fn new_password(source: &NewPassword, user: &str, asks_by_default: bool) -> anyhow::Result<Option<String>> {
    match &source.new_password_file {
        Some(path) => read_password(path).map(Some),
        None if source.generate_password => Ok(Some(random_password())),
        None if source.ask_password || (asks_by_default && !source.no_password) => {
            let otherwise = "give --generate-password, --new-password-file or --no-password";
            let password = ask(&format!("New password of {user}: "), otherwise)?;
            ensure!(password == ask("Once more: ", otherwise)?, "the passwords differ; nothing was changed");
            Ok(Some(password))
        }
        None => Ok(None),
    }
}

pub(super) fn random_password() -> String {
    Alphanumeric.sample_string(&mut rand::rng(), GENERATED_PASSWORD_CHARS)
}

fn report_user(
    session: &Session,
    change: Change,
    verb: &str,
    name: &str,
    generated: Option<&str>,
) -> anyhow::Result<()> {
    let done = format!("{verb}d user {name}");
    let Some(password) = generated.filter(|_| !change.dry_run) else {
        return report(session, change, &done, &format!("would {verb} user {name}"));
    };
    session.say(&format!("{done}; its password is on stdout, and cannot be shown again"));
    session.output.print(&json::Changed { dry_run: false, password: Some(password) }, |_| password.to_owned())
}

pub(super) async fn list(session: &Session) -> anyhow::Result<()> {
    let users = call(session, session.client.describe_access()).await?.users.into_iter();
    let users = Vec::from_iter(users.map(json::User::from));
    session.output.print(&users, |_| {
        Table::of(&users)
            .column("USER", |user| &user.name)
            .column("PASSWORD", |user| yes_or_no(user.has_password))
            .column("ROLES", |user| listed(&user.roles))
            .text()
    })
}

pub(super) async fn delete(session: &Session, args: &Deletion) -> anyhow::Result<()> {
    let request = |validate_only| v1::DeleteUserRequest { name: args.of.name.clone(), validate_only };
    delete_after_asking(session, args, "user", |only| session.client.delete_user(request(only))).await?;
    if !args.of.change.dry_run {
        session.say(
            "certificates with this name work again if a user of this name is created; do not use the name again \
             before they have expired",
        );
    }
    Ok(())
}

pub(super) async fn create_role(session: &Session, args: NamedChange) -> anyhow::Result<()> {
    let NamedChange { name, change } = args;
    let request = v1::CreateRoleRequest { name: name.clone(), validate_only: change.dry_run };
    call(session, session.client.create_role(request)).await?;
    report(session, change, &format!("created role {name}"), &format!("would create role {name}"))
}

pub(super) async fn list_roles(session: &Session) -> anyhow::Result<()> {
    let v1::DescribeAccessResponse { users, roles, .. } =
        call(session, session.client.describe_access()).await?;
    let roles = Vec::from_iter(roles.into_iter().map(|v1::Role { name, built_in }| {
        let users =
            users.iter().filter(|user| user.roles.contains(&name)).map(|user| user.name.clone()).collect();
        json::Role { name, built_in, users }
    }));
    session.output.print(&roles, |_| {
        Table::of(&roles)
            .column("ROLE", |role| &role.name)
            .column("BUILT-IN", |role| yes_or_no(role.built_in))
            .column("USERS", |role| listed(&role.users))
            .text()
    })
}

pub(super) async fn delete_role(session: &Session, args: &Deletion) -> anyhow::Result<()> {
    let request = |validate_only| v1::DeleteRoleRequest { name: args.of.name.clone(), validate_only };
    delete_after_asking(session, args, "role", |only| session.client.delete_role(request(only))).await
}

/// The request is checked first, so that nobody is asked to confirm what would be refused.
async fn delete_after_asking<Sent: Future<Output = Result<(), mq_client::ClientError>>>(
    session: &Session,
    Deletion { of: NamedChange { name, change }, yes }: &Deletion,
    noun: &str,
    send: impl Fn(bool) -> Sent,
) -> anyhow::Result<()> {
    call(session, send(true)).await?;
    let what = format!("{noun} {name} with its rules");
    if !change.dry_run {
        session.confirm(&format!("Delete {what}?"), *yes, "nothing was deleted")?;
        call(session, send(false)).await?;
    }
    report(session, *change, &format!("deleted {what}"), &format!("would delete {what}"))
}
