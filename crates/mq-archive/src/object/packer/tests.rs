//! What a backup costs in requests, and how packed objects are read and checked.

use super::*;
use crate::{Frame, MemStore, ObjectWriter, restored_frames};
use futures::future::{join_all, pending};
use futures::{FutureExt, TryStreamExt};
use mq_model::archive::{CutAt, ObjectName, SavedPartition};
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::{Compression, Offset, Term};
use std::task::{Context, Poll, Waker};

fn run<T>(work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    let poll = |_| match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    };
    (0..1_000).find_map(poll).expect("the work ends")
}

/// Lets the other uploads run once.
fn sleep(_ms: u64) -> impl Future<Output = ()> {
    let mut has_slept = false;
    std::future::poll_fn(move |context| {
        context.waker().wake_by_ref();
        if std::mem::replace(&mut has_slept, true) { Poll::Ready(()) } else { Poll::Pending }
    })
}

/// A partial object with one record, which was appended at the time `quorum`.
fn built(quorum: u64, value_bytes: usize) -> Built {
    let mut builder = BatchBuilder::new();
    let record = NewRecord { timestamp_ms: 0, key: None, value: Some(&vec![7; value_bytes]), headers: &[] };
    builder.push(&record).expect("it fits");
    let mut batch = builder.finish(Compression::None);
    batch.stamp(Offset(0), Term(2));

    let mut writer = ObjectWriter::new(Offset(0), false);
    writer.push(&Frame { batch, appended_at_ms: quorum.cast_signed(), is_aborted: false });
    writer.end_block(Offset(1));
    writer.finish(ObjectName { term: 2, number: 0, salt: 1 })
}

struct Scene {
    store: Arc<MemStore>,
    archive: Archive,
    packer: Packer,
}

impl Scene {
    fn new() -> Scene {
        let store = Arc::new(MemStore::default());
        let archive = Archive { store: Arc::clone(&store) as _, id: "a".to_owned() };
        run(archive.create()).expect("the store works");
        Scene { store, archive, packer: Packer::default() }
    }

    fn order(&self, quorum: u64) -> PackOrder<'_> {
        PackOrder { archive: &self.archive, quorum: QuorumId(quorum), backup: 1, token: quorum }
    }

    /// Uploads one object of each size at once.
    fn try_upload(&self, sizes: &[usize]) -> Vec<Result<Object, ArchiveError>> {
        let upload = |(quorum, size): (u64, &usize)| {
            self.packer.upload(self.order(quorum), built(quorum, *size), sleep)
        };
        run(join_all((1..).zip(sizes).map(upload)))
    }

    fn upload(&self, sizes: &[usize]) -> Vec<(QuorumId, Object)> {
        let objects = self.try_upload(sizes).into_iter().map(|outcome| outcome.expect("the store works"));
        (1..).map(QuorumId).zip(objects).collect()
    }

    fn restore(&self, (quorum, object): (QuorumId, Object)) -> Result<Vec<Frame>, ArchiveError> {
        let cut = Some(CutAt { end_offset: 1, ..CutAt::default() });
        let saved =
            SavedPartition { quorum: quorum.0, objects: vec![object], cut, ..SavedPartition::default() };
        run(restored_frames(&self.archive, &saved, Offset(0)).try_concat())
    }

    fn change(&self, key: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = run(self.archive.store.get(key, None)).expect("it exists").to_vec();
        change(&mut bytes);
        run(self.archive.store.put(key, vec![bytes.into()])).expect("the store works");
    }
}

#[test]
fn a_backup_of_100_partitions_takes_two_puts_and_its_standby_one_get_for_each_partition() {
    let scene = Scene::new();
    let objects = scene.upload(&[100; 100]);
    assert_eq!(run(scene.archive.store.list("a/logs")).map(|keys| keys.len()), Ok(2));
    assert_eq!(scene.store.gets_count(), 4, "each pack is read back once, and so is the identity");

    assert_eq!(run(scene.archive.check_stored(objects.clone())), Ok(()));
    assert_eq!(scene.store.gets_count(), 6);

    for (quorum, object) in objects {
        let frames = scene.restore((quorum, object)).expect("it is intact");
        assert_eq!(Vec::from_iter(frames.iter().map(|it| it.appended_at_ms)), [quorum.0.cast_signed()]);
    }
    assert_eq!(scene.store.gets_count(), 106);
}

#[test]
fn an_object_that_is_large_or_alone_gets_its_own_key() {
    let large = SMALL_BYTES_MAX as usize;
    for (sizes, expected) in [(&[1][..], &[false][..]), (&[1, large, 1], &[true, false, true])] {
        let scene = Scene::new();
        let objects = scene.upload(sizes);
        assert_eq!(Vec::from_iter(objects.iter().map(|(_, object)| object.pack.is_some())), expected);
        assert!(objects.into_iter().all(|object| scene.restore(object).is_ok()));
    }
}

#[test]
fn all_objects_of_a_pack_fail_if_it_fails_or_is_given_up() {
    let scene = Scene::new();
    let mut opener = Box::pin(scene.packer.upload(scene.order(1), built(1, 1), |_| pending()));
    let mut member = Box::pin(scene.packer.upload(scene.order(2), built(2, 1), |_| pending()));
    assert_eq!([(&mut opener).now_or_never(), (&mut member).now_or_never()], [None, None]);
    drop(opener);
    assert!(run(member).is_err_and(|error| error.is_temporary()));

    run(scene.archive.store.delete("a/identity")).expect("the store works");
    assert_eq!(
        scene.try_upload(&[1, 1]),
        vec![Err(ArchiveError::NoIdentity { key: "a/identity".to_owned() }); 2]
    );
}

#[test]
fn damage_is_found_in_packed_and_unpacked_objects() {
    for sizes in [&[100][..], &[100, 100]] {
        let scene = Scene::new();
        let objects = scene.upload(sizes);
        let (quorum, object) = *objects.last().expect("there is one");
        let key = scene.archive.holder_of(quorum, &object).key;
        let check = || run(scene.archive.check_stored(objects.clone()));
        let is_in_listing = || run(scene.archive.list_all_objects()).expect("it works").has(quorum, &object);

        scene.change(&key, |bytes| bytes[object.pack_position as usize] ^= 1);
        assert_eq!(scene.restore((quorum, object)), Err(ArchiveError::corrupt(&key)));
        assert_eq!(run(scene.archive.download(quorum, object)).err(), Some(ArchiveError::corrupt(&key)));
        assert!(objects.iter().rev().skip(1).all(|neighbour| scene.restore(*neighbour).is_ok()));
        assert_eq!((check(), is_in_listing()), (Ok(()), true));

        scene.change(&key, |bytes| bytes.truncate(bytes.len() - 1));
        assert_eq!((check(), is_in_listing()), (Err(ArchiveError::corrupt(&key)), false));

        run(scene.archive.store.delete(&key)).expect("the store works");
        assert_eq!((check(), is_in_listing()), (Err(ArchiveError::Missing { key }), false));
    }
}
