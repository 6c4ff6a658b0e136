//! Tells the controller of the cuts that `mqctl log repair` has made while this broker was stopped.

use crate::forward::{Caller, Router};
use mq_auth::Session;
use mq_log::{OsDisk, repair};
use mq_model::api::Error;
use mq_model::controller::Request;
use mq_model::image::Cut;
use mq_types::{Offset, QuorumId};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// How long the broker waits before it tells the controller again.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Returns when the metadata has the noted cuts. Their notes stay until then, also over a restart.
pub(crate) async fn report_cuts(router: Arc<Router>, data_dir: PathBuf) {
    let path = data_dir.clone();
    let cuts = match spawn_blocking(move || repair::noted_cuts(&OsDisk::new(path))).await {
        Ok(Ok(cuts)) if !cuts.is_empty() => cuts,
        Ok(Err(error)) => {
            tracing::error!(%error, "could not look for cuts of a repair; groups may skip records after one");
            return;
        }
        Ok(Ok(_)) | Err(_) => return,
    };
    while let Err(error) = record_cuts(&router, &cuts).await {
        tracing::debug!(%error, "could not report the cuts of a repair yet");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    let forgotten = spawn_blocking(move || repair::forget_cuts(&OsDisk::new(data_dir), &cuts)).await;
    if let Ok(Err(error)) = forgotten {
        tracing::error!(%error, "the next start will move groups back to the cuts of a repair again");
    }
}

async fn record_cuts(router: &Router, cuts: &[(QuorumId, Offset)]) -> Result<(), Error> {
    let caller = Caller::new(Session::local("repair"));
    let image = router.confirmed_image(&caller).await?;
    if !image.is_known() {
        return Err(crate::refusals::NO_LEADER);
    }
    let recorded = cuts.iter().map(|&(quorum, next_offset)| Cut::new(quorum, next_offset)).collect();
    router.change_metadata(&caller, None, Request::RecordCuts(recorded)).await?;
    for &(quorum, offset) in cuts.iter().filter(|(quorum, _)| !quorum.is_coordinator()) {
        let Some((topic, info)) = image.partition(quorum) else { continue };
        let partition = format!("{}/{}", topic.name, info.id);
        tracing::info!(partition, %offset, "groups that were beyond the cut of a repair go back to it");
    }
    Ok(())
}
