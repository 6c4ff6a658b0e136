//! A former primary may have been fenced while it was down, and its keeper would notice that only after clients have returned.
//! So each broker looks for the notice of a promotion before it serves any client.

use crate::forward::Caller;
use crate::node::Node;
use mq_auth::Session;
use mq_model::controller::ArchiveAction;
use mq_model::image::Successor;
use mq_types::Backoff;
use std::time::Duration;

/// How long a start waits for the store. An outage of the store must not keep a healthy primary down.
const STORE_WAIT: Duration = Duration::from_secs(5);

/// The pauses before the notice is sent to the controller again.
const BACKOFF: Backoff = Backoff { first_ms: 100, max_ms: 1_000 };

/// Returns when this broker's metadata has the fence, if the store shows one.
pub(crate) async fn heed_fence(node: &Node) {
    let Some(notice) = find_fence(node).await else { return };
    tracing::warn!(
        successor = notice.archive_id,
        "a standby of this cluster was promoted, and has fenced it"
    );

    let caller = Caller::new(Session::local("archive"));
    let mut pause_ms = 0;
    while node.images.current().catalog.is_news(&notice) {
        let request = ArchiveAction::NoteSuccessor(notice.clone()).into();
        if let Err(error) = node.router.change_metadata(&caller, None, request).await {
            tracing::warn!("waiting for the controller to record the fence: {error}");
            pause_ms = BACKOFF.next_ms(pause_ms);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }
}

async fn find_fence(node: &Node) -> Option<Successor> {
    // Metadata that is still being replayed may lack the first backup, so having an archive is reason enough to look.
    let image = node.images.current();
    let catalog = &image.catalog;
    if !catalog.is_open() || catalog.standby().is_some() || catalog.is_fenced() {
        return None;
    }

    let look = async { mq_archive::find_new_notice(&node.local.stores.archive()?, &image).await };
    let problem = match tokio::time::timeout(STORE_WAIT, look).await {
        Ok(Ok(notice)) => return notice.filter(|notice| notice.fences),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("the store has not answered within {} s", STORE_WAIT.as_secs()),
    };
    tracing::warn!(problem, "starting without knowing whether a standby of this cluster was promoted");
    None
}
