//! Finds a volume at the data path of a replaced service. mq would leave it unused, and lose its data with the container.

use super::translation::Translation;
use crate::config::first_start::has_broker;
use crate::config::message::shown;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Stops the start if one of these directories is a volume that does not contain mq's data directory.
pub(super) fn refuse_unused<'a>(translation: &mut Translation<'_>, paths: impl IntoIterator<Item = &'a str>) {
    let data_dir = &translation.own.broker.data_dir;
    let is_unused = |path: &&str| {
        let directory = translation.locate(path);
        is_volume(&directory) && !data_dir.starts_with(&directory)
    };
    let Some(path) = paths.into_iter().find(is_unused) else { return };

    let data = shown(&data_dir.to_string_lossy());
    let fix = if has_broker(data_dir) {
        format!(
            "remove that volume from the service, and make sure that {data}, which has data, is on a named volume"
        )
    } else {
        format!("replace it with a new volume at {data}")
    };
    let why = format_args!("is a volume that would stay unused, because mq stores its data in {data}; {fix}");
    translation.refuse(&shown(path), why);
}

/// The image has none of the original's directories. A container engine creates them either as mount points, or as the
/// parents of a mounted file, such as `/bitnami/kafka` for `/bitnami/kafka/config/server.properties`. Only such a parent
/// has entries and lies on the same file system as its own parent.
fn is_volume(directory: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
    let is_empty = directory.read_dir().is_ok_and(|mut entries| entries.next().is_none());
    directory.is_dir() && (is_empty || device(directory) != device(&directory.join("..")))
}
