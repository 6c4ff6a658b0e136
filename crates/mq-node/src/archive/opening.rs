//! Opens the cluster's archive when something first needs it, and asks the brokers how their stores stand.

use crate::forward::{Caller, Router, calls};
use crate::local::REPORT_WAIT;
use futures::StreamExt;
use futures::future::BoxFuture;
use mq_model::api::{Error, invalid};
use mq_model::controller::ArchiveAction;
use mq_peer::wire::response::StoreReport;
use mq_types::BrokerId;
use std::time::Duration;

/// How long a client waits for a store that hangs.
const STORE_WAIT: Duration = Duration::from_secs(5);

/// Checks that all running brokers share a store that works, and gives the cluster its archive there. With `validate_only`,
/// nothing is written.
///
/// # Errors
/// A store is missing, fails or is not the same. Clients should not simply try again.
pub fn open_archive<'a>(
    router: &'a Router,
    caller: &'a Caller,
    validate_only: bool,
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let image = router.local.replicas.images.current();
        let archive = router.local.stores.archive().map_err(|error| invalid("store", error))?;
        let is_open = image.catalog.is_open();
        let tried = async {
            match (is_open, validate_only) {
                (true, _) => archive.check_identity().await,
                (false, true) => Ok(archive.store.list_top().await.map(drop)?),
                (false, false) => archive.create().await,
            }
        };
        let tried = tokio::time::timeout(STORE_WAIT, tried)
            .await
            .map_err(|_| invalid("store", "it does not answer"))?;
        tried.map_err(|error| invalid("store", error))?;
        if validate_only && !is_open {
            return Ok(());
        }
        if let Some((broker, report)) =
            ask_stores(router, caller, true).await.into_iter().find(|(_, it)| !it.problem.is_empty())
        {
            return Err(invalid("store", format_args!("on broker {broker}, {}", report.problem)));
        }
        if !is_open {
            router.change_metadata(caller, None, ArchiveAction::Open(()).into()).await?;
        }
        Ok(())
    })
}

/// The reports of the brokers that answer. With `looks`, each tries its store now, and reports only that problem.
pub async fn ask_stores(router: &Router, caller: &Caller, looks: bool) -> Vec<(BrokerId, StoreReport)> {
    let request = calls::CheckStore { looks };
    let others = router.forwarding.ask(router.forwarding.connected(), &caller.session, &request, REPORT_WAIT);
    let (mut all, own) = tokio::join!(others.collect::<Vec<_>>(), request.report(&router.local));
    all.push((router.local.replicas.broker, own));
    all.sort_by_key(|(broker, _)| *broker);
    all
}
