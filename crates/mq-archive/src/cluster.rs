//! The cluster as backups, restores and the collector see it.

use crate::error::cause_of;
use crate::leader::Leader;
use crate::{ArchiveError, Status};
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt, TryStreamExt};
use mq_model::api::{self, Error};
use mq_model::controller::ArchiveAction;
use mq_model::image::Image;
use mq_model::{Now, groups};
use mq_types::QuorumId;
use std::sync::Arc;

/// How many calls to leaders are under way at once.
pub(crate) const CALLS_COUNT_MAX: usize = 256;
/// How many small operations of the store are under way at once.
pub(crate) const OPERATIONS_COUNT_MAX: usize = 16;

/// What the collector has deleted from the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deleted {
    /// An object with records.
    Object {
        /// The object's size.
        size_bytes: u64,
    },
    /// The manifest of a backup or of saved lists.
    Manifest,
}

/// What a shell offers on the broker that leads the controller.
pub trait Cluster: Send + Sync {
    /// Has a quorum's leader carry out a request, and waits a few seconds for one. A request for the controller goes only to
    /// this broker, so after its success [`Cluster::image`] has all that was committed before.
    fn call(&self, request: api::Request) -> BoxFuture<'_, api::Outcome>;

    /// This broker's newest metadata.
    fn image(&self) -> Arc<Image>;

    /// The time.
    fn now(&self) -> Now;

    /// Whether things may be deleted by their age.
    fn is_clock_believed(&self) -> bool;

    /// Waits.
    fn sleep(&self, ms: u64) -> BoxFuture<'_, ()>;

    /// A random number.
    fn random(&self) -> u64;

    /// Changes what operators are shown.
    fn report(&self, change: &mut dyn FnMut(&mut Status));

    /// Counts a deletion in the metrics.
    fn count_deleted(&self, deleted: Deleted);
}

impl<'a> dyn Cluster + 'a {
    /// Changes the catalog, and returns an image that shows the change.
    pub(crate) async fn change(&self, action: ArchiveAction) -> Result<Arc<Image>, ArchiveError> {
        self.call(api::Request::Controller(action.into())).await?;
        Ok(self.image())
    }

    pub(crate) fn leader(&'a self, quorum: QuorumId) -> Leader<'a> {
        Leader { cluster: self, quorum }
    }

    pub(crate) async fn ask_coordinator<T: TryFrom<groups::Reply, Error = Error>>(
        &self,
        quorum: QuorumId,
        request: groups::Request,
    ) -> Result<T, ArchiveError> {
        let reply = self.call(api::Request::Group { quorum, charged_to: String::new(), request }).await;
        let typed = reply.and_then(groups::Reply::try_from).and_then(T::try_from);
        typed.map_err(|error| self.failed(quorum, cause_of(error)))
    }

    pub(crate) fn failed(&self, quorum: QuorumId, cause: String) -> ArchiveError {
        ArchiveError::QuorumFailed { quorum, name: partition_name(&self.image(), quorum), cause }
    }
}

pub(crate) fn partition_name(image: &Image, quorum: QuorumId) -> String {
    match image.partition(quorum) {
        Some((topic, partition)) => format!("{}/{}", topic.name, partition.id),
        None => format!("quorum {quorum}"),
    }
}

/// Does the work for so many items at once, up to the first error. The results are in any order.
pub(crate) fn each<'a, Item, T, Work>(
    items: impl IntoIterator<Item = Item>,
    count_max: usize,
    work: impl FnMut(Item) -> Work + Send + 'a,
) -> BoxFuture<'a, Result<Vec<T>, ArchiveError>>
where
    Item: Send + 'a,
    T: Send + 'a,
    Work: Future<Output = Result<T, ArchiveError>> + Send + 'a,
{
    Box::pin(stream::iter(Vec::from_iter(items)).map(work).buffer_unordered(count_max).try_collect())
}
