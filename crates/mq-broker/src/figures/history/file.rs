//! The file `history` in the data directory. It is a cache: it is never synced, and ignored if it cannot be read.
//!
//! ```text
//! "mqhist", version u16 = 1   `Saved` in protobuf's encoding   CRC-32 of all before it
//! ```
//! Little-endian.

use super::store::{Key, SERIES_MAX, STEP_COUNT, Series, Store};
use mq_peer::wire::SeriesKey;
use prost::Message;
use std::path::Path;
use std::{fs, io};

const NAME: &str = "history";
const NEW_NAME: &str = "history.new";
const HEAD: &[u8] = b"mqhist\x01\x00";

#[derive(Message)]
struct Saved {
    #[prost(uint64, tag = "1")]
    last_step: u64,
    #[prost(message, required, tag = "2")]
    quiet: Series,
    #[prost(message, repeated, tag = "3")]
    keys: Vec<SeriesKey>,
    /// One for each key.
    #[prost(message, repeated, tag = "4")]
    series: Vec<Series>,
}

pub(super) fn encode(store: &Store) -> Vec<u8> {
    let (keys, series) = store.series.iter().map(|(key, series)| (key.to_wire(), series.clone())).unzip();
    let saved = Saved { last_step: store.last_step, quiet: store.quiet.clone(), keys, series };
    let mut bytes = HEAD.to_vec();
    bytes.reserve_exact(saved.encoded_len() + size_of::<u32>());
    saved.encode(&mut bytes).expect("a Vec takes all bytes");
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

pub(super) fn write(directory: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = directory.join(NEW_NAME);
    fs::write(&new, bytes)
        .and_then(|()| fs::rename(&new, directory.join(NAME)))
        .inspect_err(|_| _ = fs::remove_file(&new))
}

pub(super) fn read(directory: &Path) -> Store {
    fs::read(directory.join(NAME)).ok().and_then(|bytes| decode(&bytes)).unwrap_or_default()
}

fn decode(bytes: &[u8]) -> Option<Store> {
    let (checked, checksum) = bytes.split_last_chunk()?;
    let body =
        checked.strip_prefix(HEAD).filter(|_| crc32fast::hash(checked) == u32::from_le_bytes(*checksum))?;
    let Saved { last_step, quiet, keys, series } = Saved::decode(body).ok()?;
    let is_whole =
        series.iter().chain([&quiet]).all(|it| [it.fine.len(), it.coarse.len()] == [STEP_COUNT as usize; 2]);
    let series = keys.iter().zip(series).filter_map(|(key, series)| Some((Key::from_wire(key)?, series)));
    is_whole.then(|| Store {
        last_step,
        quiet,
        series: series.take(SERIES_MAX).collect(),
        series_max: SERIES_MAX,
    })
}
