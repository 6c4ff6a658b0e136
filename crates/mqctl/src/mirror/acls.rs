//! Copies Kafka's ACLs. The broker translates them, and skips those that would allow more in mq than in Kafka.

use anyhow::Context;
use mq_client::{Client, v1};

use super::copier::Copier;
use crate::{
    json::mirror::{Acls, SkippedAcl},
    kafka::acl_text,
};

/// Copies all ACLs, whichever topics are mirrored: a subset could lack a denial that restricts the rest.
pub(super) async fn copy_acls(client: &Client, copier: &Copier<'_>) -> anyhow::Result<Acls> {
    let mut request = v1::ImportKafkaAclsRequest::default();
    request.acls = copier.kafka.acls().await.context("could not read Kafka's ACLs")?;
    request.validate_only = copier.args.dry_run;

    // Asked first, so that a failure here cannot hide the result of the import.
    let is_enforced = client.describe_session().await?.enforced;
    let imported = client.import_kafka_acls(request).await.context("could not create the ACLs in mq")?;
    if !is_enforced {
        copier.progress.warn_once("warning: mq does not enforce ACLs until you run: mqctl auth enforce");
    }

    let skipped = imported.skipped.into_iter().map(|skipped| SkippedAcl {
        acl: acl_text(&skipped.acl.unwrap_or_default()),
        reason: skipped.reason,
    });
    Ok(Acls {
        added_count: imported.added_count,
        existing_count: imported.existing_count,
        skipped: skipped.collect(),
    })
}
