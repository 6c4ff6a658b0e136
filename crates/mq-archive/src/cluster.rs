//! The cluster as backups, restores and the collector see it.

use crate::{ArchiveError, Status};
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt, TryStreamExt};
use mq_engine::api::{self, Error};
use mq_engine::controller::{ArchiveAction, Image};
use mq_engine::{Now, archive, groups};
use mq_types::QuorumId;
use std::sync::Arc;

/// How many calls to leaders, and how many small operations of the store, are under way at once.
pub(crate) const CALLS_COUNT_MAX: usize = 256;
pub(crate) const OPERATIONS_COUNT_MAX: usize = 16;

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
}

impl dyn Cluster + '_ {
    /// Changes the catalog, and returns an image that shows the change.
    pub(crate) async fn change(&self, action: ArchiveAction) -> Result<Arc<Image>, ArchiveError> {
        self.call(api::Request::Controller(action.into())).await?;
        Ok(self.image())
    }

    /// Asks the leader of a partition; `None`: its topic is purged.
    pub(crate) async fn ask(
        &self,
        quorum: QuorumId,
        request: archive::Request,
    ) -> Result<Option<archive::Reply>, ArchiveError> {
        match self.call(api::Request::Archive { quorum, request }).await {
            Ok(reply) => Ok(Some(reply.try_into()?)),
            Err(_) if self.image().partition(quorum).is_none() => Ok(None),
            Err(error) => Err(self.failed(quorum, error)),
        }
    }

    pub(crate) async fn ask_coordinator<T: TryFrom<groups::Reply, Error = Error>>(
        &self,
        quorum: QuorumId,
        request: groups::Request,
    ) -> Result<T, ArchiveError> {
        let reply = self.call(api::Request::Group { quorum, charged_to: String::new(), request }).await;
        reply
            .and_then(groups::Reply::try_from)
            .and_then(T::try_from)
            .map_err(|error| self.failed(quorum, error))
    }

    pub(crate) fn failed(&self, quorum: QuorumId, error: Error) -> ArchiveError {
        ArchiveError::Unavailable(format!(
            "{}: {}",
            partition_name(&self.image(), quorum),
            ArchiveError::from(error)
        ))
    }
}

pub(crate) fn partition_name(image: &Image, quorum: QuorumId) -> String {
    image.partition(quorum).map_or_else(
        || format!("quorum {quorum}"),
        |(topic, partition)| format!("{}/{}", topic.name, partition.id),
    )
}

/// Does the work for so many items at once, up to the first error. The results are in any order.
pub(crate) fn each<
    'a,
    Item: Send + 'a,
    T: Send + 'a,
    Work: Future<Output = Result<T, ArchiveError>> + Send + 'a,
>(
    items: impl IntoIterator<Item = Item>,
    count_max: usize,
    work: impl FnMut(Item) -> Work + Send + 'a,
) -> BoxFuture<'a, Result<Vec<T>, ArchiveError>> {
    Box::pin(stream::iter(Vec::from_iter(items)).map(work).buffer_unordered(count_max).try_collect())
}
