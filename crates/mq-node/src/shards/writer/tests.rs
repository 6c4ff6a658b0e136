//! What a writer reports of the disk space.

use super::*;
use crate::options::Limits;

#[test]
fn the_metric_of_the_ballast_follows_its_release_and_its_return() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let limits = Limits { disk_reserve_bytes: 0, disk_ballast_bytes: 1 << 20, ..Limits::default() };
    let space =
        Arc::new(Space::open(&OsDisk::new(directory.path()), &limits).expect("the file system works"));
    let views = Arc::<Views>::default();
    let metrics = Arc::new(Metrics::new(Vec::new()));
    let mut context =
        WriterContext { views, metrics: Arc::clone(&metrics), space, files_to_delete: Arc::default() };
    assert_eq!((context.has_room(true), metrics.disk_ballast_bytes.get()), (true, 1 << 20));
    assert_eq!((context.release_ballast(), metrics.disk_ballast_bytes.get()), (true, 256 << 10));
    assert_eq!((context.release_ballast(), metrics.disk_ballast_bytes.get()), (false, 256 << 10));
    assert_eq!((context.has_room(false), metrics.disk_ballast_bytes.get()), (true, 1 << 20));
}
