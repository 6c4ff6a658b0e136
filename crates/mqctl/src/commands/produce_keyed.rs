//! `mqctl produce --atomic` and `--idempotency-key`: reads all records, and sends them with one call.

use anyhow::bail;
use mq_client::{KeyedOptions, ProducerRecord, v1};

use super::{
    produce::{Template, codec, payload_bytes},
    produce_input::Input,
    produce_tally::{SharedTally, StopReason},
};
use crate::{cli::Produce, exit::Exit, session::Session};

/// The input is given up at this size, in bytes. Brokers take less, unless they are configured otherwise.
const INPUT_BYTES_MAX: usize = 256 << 20;

/// Nothing is sent unless the whole input can be read.
pub(super) async fn run(
    session: &Session,
    args: &Produce,
    template: &Template,
    input: Input,
) -> anyhow::Result<Exit> {
    let records = read_all(template, input).await?;
    let sizes = Vec::from_iter(records.iter().map(payload_bytes));
    let tally = SharedTally::new(&args.topic, session.verbose);

    if !records.is_empty() {
        let compression = args.compression.map_or(v1::Compression::Unspecified, codec);
        let mut options = KeyedOptions::default().with_compression(compression);
        if let Some(key) = &args.idempotency_key {
            options = options.with_idempotency_key(key);
        }

        let stored = if args.atomic {
            let writes = records.into_iter().map(|record| (&args.topic, record));
            session.wait_for(session.client.produce_atomic(writes, options)).await
        } else {
            session.wait_for(session.client.produce_once(&args.topic, records, options)).await
        };
        let stored = match stored {
            Ok(stored) => stored,
            Err(error) => return Err(session.explain(error, &args.topic).await),
        };

        if stored.is_repeat && args.idempotency_key.is_some() {
            session.say("an earlier attempt had this idempotency key; no record is stored twice");
        }
        tally.count_stored(&stored, &sizes);
    }

    tally.report(session, &Ok(StopReason::EndOfInput))?;
    Ok(Exit::Ok)
}

async fn read_all(template: &Template, input: Input) -> anyhow::Result<Vec<ProducerRecord>> {
    let progress = input.progress();
    let mut source = input.start();
    let mut records = Vec::new();
    let mut size_bytes = 0;

    while let Some(read) = source.recv().await {
        let record = template.fill(read?);
        size_bytes += payload_bytes(&record) + size_of::<ProducerRecord>();
        if size_bytes > INPUT_BYTES_MAX {
            bail!(
                "the input is too large for one call (limits.request_bytes_max); nothing was sent: split it"
            );
        }
        records.push(record);
    }

    progress.finish_and_clear();
    Ok(records)
}
