"""Copies the topic `events` into an SQLite database, with one transaction for each batch.

Usage: sink.py DATABASE. Start several to share the partitions.
"""

import logging
import signal
import sqlite3
import sys
from contextlib import closing

from mq_client import Client, Consumer, Error

BATCH_RECORDS = 500
BATCH_WAIT_SECONDS = 1.0

SCHEMA = """
    CREATE TABLE IF NOT EXISTS events (
        partition INTEGER NOT NULL,
        offset INTEGER NOT NULL,
        key BLOB,
        value BLOB,
        deliveries INTEGER NOT NULL DEFAULT 1,
        PRIMARY KEY (partition, offset)
    )
"""
# A crash between the two commits redelivers a batch. The primary key keeps that from adding rows.
INSERT = """
    INSERT INTO events (partition, offset, key, value) VALUES (?, ?, ?, ?)
    ON CONFLICT (partition, offset) DO UPDATE SET deliveries = deliveries + 1
"""


def copy_batch(consumer: Consumer, database: sqlite3.Connection) -> None:
    records = consumer.poll(max_records=BATCH_RECORDS, min_records=BATCH_RECORDS, timeout=BATCH_WAIT_SECONDS)
    if not records:
        return

    # The database commits first. In the other order, a crash would lose the batch.
    with database:
        database.executemany(INSERT, [(it.partition, it.offset, it.key, it.value) for it in records])
    print(f"stored {len(records)}", flush=True)

    try:
        consumer.commit()
    except Error as error:
        if error.reason != "FENCED_EPOCH":
            raise
        logging.getLogger("sink").warning("another sink will get this batch again: %s", error)


def main(path: str) -> None:
    with (
        closing(sqlite3.connect(path, timeout=30)) as database,
        Client() as client,
        client.consume("sink", "events", auto_commit=False) as consumer,
    ):
        database.execute(SCHEMA)
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: consumer.stop())

        while not consumer.stopped:
            copy_batch(consumer, database)


if __name__ == "__main__":
    main(sys.argv[1])
