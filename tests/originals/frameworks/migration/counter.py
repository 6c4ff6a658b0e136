"""Counts the words in the keys of the topic `words`: `counter.py quix|bytewax BROKER STATE_DIRECTORY`."""

import sys
from datetime import timedelta
from pathlib import Path


def quix(broker, directory):
    """Runs until SIGTERM. Its state and its changelog both contain offsets."""
    from quixstreams import Application

    def count(_, state):
        state.set("count", state.get("count", 0) + 1)
        return state.get("count")

    application = Application(
        broker,
        consumer_group="quix",
        auto_offset_reset="earliest",
        processing_guarantee="exactly-once",
        commit_interval=0.2,
        state_dir=directory,
        loglevel="WARNING",
    )
    words = application.dataframe(application.topic("words", value_deserializer="bytes"))
    words.apply(count, stateful=True).to_topic(application.topic("quix-counts"))
    application.run()


def bytewax(broker, directory):
    """Runs to the end of its input. It has no group, so its offsets are only in its recovery store."""
    from bytewax import operators
    from bytewax.connectors.kafka import KafkaSink, KafkaSinkMessage, KafkaSource
    from bytewax.dataflow import Dataflow
    from bytewax.recovery import RecoveryConfig, init_db_dir
    from bytewax.testing import run_main

    def count(before, record):
        total = (before or 0) + 1
        return total, KafkaSinkMessage(record.key, str(total))

    if not directory.exists():
        directory.mkdir()
        init_db_dir(directory, 1)
    flow = Dataflow("counter")
    records = operators.input("read", flow, KafkaSource([broker], ["words"], tail=False))
    words = operators.key_on("key", records, lambda record: record.key.decode())
    counts = operators.key_rm("unkey", operators.stateful_map("count", words, count))
    operators.output("write", counts, KafkaSink([broker], "bytewax-counts", {"enable.idempotence": "true"}))
    run_main(flow, epoch_interval=timedelta(seconds=1), recovery_config=RecoveryConfig(directory))


if __name__ == "__main__":
    {"quix": quix, "bytewax": bytewax}[sys.argv[1]](sys.argv[2], Path(sys.argv[3]))
