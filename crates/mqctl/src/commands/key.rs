//! `mqctl key`.

use mq_client::v1;

use super::{
    auth::{call, report},
    group::time_text,
};
use crate::{cli::key::Key, json::access as json, session::Session, table::Table, target::read_password};

pub(super) async fn run(session: &Session, command: Key) -> anyhow::Result<()> {
    match command {
        Key::Create { owner: user, id, secret_file, change } => {
            let secret = secret_file.as_deref().map(read_password).transpose()?;
            create(session, v1::CreateAccessKeyRequest { user, id, secret, validate_only: change.dry_run })
                .await
        }
        Key::List { owner, .. } => list(session, owner.unwrap_or_default()).await,
        Key::Delete { id, yes, change } => {
            let delete = |validate_only| {
                session.client.delete_access_key(v1::DeleteAccessKeyRequest { id: id.clone(), validate_only })
            };
            call(session, delete(true)).await?;
            if !change.dry_run {
                session.confirm(&format!("Delete access key {id}?"), yes, "nothing was deleted")?;
                call(session, delete(false)).await?;
            }
            report(
                session,
                change,
                &format!("deleted access key {id}"),
                &format!("would delete access key {id}"),
            )
        }
    }
}

async fn create(session: &Session, request: v1::CreateAccessKeyRequest) -> anyhow::Result<()> {
    let dry_run = request.validate_only;
    let created = call(session, session.client.create_access_key(request)).await?;
    let v1::AccessKey { id, user, .. } = created.key.unwrap_or_default();
    let key = json::NewKey { dry_run, id, secret: Some(created.secret).filter(|secret| !secret.is_empty()) };
    let Some(secret) = &key.secret else {
        session.say(&format!(
            "{} access key {} for user {user}",
            if dry_run { "would create" } else { "created" },
            key.id
        ));
        return session.output.print_json(&key);
    };
    session.say(&format!("created an access key for user {user}; its id and secret are on stdout, and the secret cannot be shown again"));
    session.output.print(&key, |_| format!("{} {secret}", key.id))
}

async fn list(session: &Session, user: String) -> anyhow::Result<()> {
    let keys = call(session, session.client.list_access_keys(v1::ListAccessKeysRequest { user })).await?;
    let keys = Vec::from_iter(keys.into_iter().map(json::Key::from));
    session.output.print(&keys, |_| {
        Table::of(&keys)
            .column("ID", |key| &key.id)
            .column("USER", |key| &key.user)
            .column("CREATED", |key| time_text(key.created_at_ms))
            .text()
    })
}
