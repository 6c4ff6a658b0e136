//! Copies or compares Kafka's ACLs. The broker translates them, and skips those that would allow more in mq than in Kafka.

use std::{cell::RefCell, convert::Infallible, time::Duration};

use anyhow::Context;
use mq_client::{Client, v1};

use super::copier::Copier;
use crate::{
    json::mirror::{Acls, SkippedAcl},
    kafka::acl_text,
};

/// The pause between two comparisons in a run that follows.
const ACLS_PAUSE: Duration = Duration::from_secs(30);

/// Keeps `latest` up to date, and prints each new finding.
pub(super) async fn follow_acls(
    client: &Client,
    copier: &Copier<'_>,
    latest: &RefCell<Option<anyhow::Result<Acls>>>,
) -> Infallible {
    loop {
        let compared = copy_acls(client, copier).await;
        match &compared {
            Ok(acls) => differences(acls, true).iter().for_each(|line| copier.progress.warn_once(line)),
            Err(error) => copier.progress.report_problem("the ACLs", error, "will retry"),
        }
        latest.replace(Some(compared));
        tokio::time::sleep(ACLS_PAUSE).await;
    }
}

/// One line for each way in which mq's ACLs differ from Kafka's after a copy, or else after a mere comparison.
pub(crate) fn differences(acls: &Acls, is_comparison: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if is_comparison && acls.added_count > 0 {
        let count = acls.added_count;
        lines.push(format!(
            "mq lacks {count} of Kafka's ACLs; --acls copies them without --follow and --verify"
        ));
    }
    for SkippedAcl { acl, reason } in &acls.skipped {
        lines.push(format!("not copied: the ACL {acl}: {reason}"));
    }
    for acl in &acls.only_in_mq {
        lines.push(format!(
            "warning: only mq has the ACL {acl}; if it was deleted in Kafka, see mqctl acl remove"
        ));
    }
    lines
}

/// Copies all ACLs, whichever topics are mirrored: a subset could lack a denial that restricts the rest.
pub(super) async fn copy_acls(client: &Client, copier: &Copier<'_>) -> anyhow::Result<Acls> {
    let request = v1::ImportKafkaAclsRequest {
        acls: copier.kafka.acls().await.context("could not read Kafka's ACLs")?,
        // A run that follows must not copy, because a denial for all users would apply to the mirror too.
        validate_only: copier.args.dry_run || copier.args.verify || copier.args.follow,
    };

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
        only_in_mq: imported.unmatched.iter().map(acl_text).collect(),
    })
}
