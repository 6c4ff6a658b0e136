"""Moves stateful applications from Kafka to mq by the steps in docs/use/mirror.md, and plain groups back.

    migration.py PROGRAMS JARS KAFKA [streams] [quix] [bytewax] [rollback]

PROGRAMS is the directory of mqd and mqctl, JARS holds the dependencies of ../kafka/pom.xml, and KAFKA is the address of an
empty Kafka cluster that supports transactions. All four parts run by default.
"""

import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

sys.dont_write_bytecode = True

from cluster import WAIT_MAX_S, Cluster, wait_until

HERE = Path(__file__).resolve().parent
APPLICATIONS = ["streams", "quix", "bytewax"]
WORDS = [(number % 2, f"word-{number}", b"x") for number in range(10)]
REPEATS_COUNT = 20
# The name needs quoting both in CSV and in the shell.
MQ_ONLY_GROUP = "mq's own, lagging"
# Maven's jars come without Kafka's scripts.
SCRIPTS = {
    "kafka-topics.sh": "org.apache.kafka.tools.TopicCommand",
    "kafka-console-producer.sh": "org.apache.kafka.tools.ConsoleProducer",
    "kafka-consumer-groups.sh": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "connect-mirror-maker.sh": "org.apache.kafka.connect.mirror.MirrorMaker",
}


def free_addresses(count):
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{one.getsockname()[1]}" for one in sockets]


def orders(label):
    return [(partition, f"{label}-{number}", b"x") for partition in range(2) for number in range(50)]


class Migration:
    def __init__(self, stack, programs, jars, kafka):
        self.stack = stack
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{jars}/*"]
        self.java.append("-Dorg.slf4j.simpleLogger.defaultLogLevel=error")
        addresses = dict(zip(["grpc", "kafka", "peer", "admin"], free_addresses(4), strict=True))
        self.start(programs / "mqd", *(f"--{port}-listen={address}" for port, address in addresses.items()))
        self.mirror = [programs / "mqctl", "--brokers", addresses["grpc"], "mirror", "--from", f"kafka://{kafka}"]
        self.kafka, self.mq = Cluster(kafka), Cluster(addresses["kafka"])
        self.words_count = 0

    def start(self, *command):
        process = self.stack.enter_context(subprocess.Popen(command, cwd=self.directory))
        self.stack.callback(process.kill)
        return process

    def run(self, *command):
        return subprocess.check_output(command, cwd=self.directory, text=True, timeout=WAIT_MAX_S)

    def count_words(self, cluster, applications):
        """Adds input, and runs the applications on it with the state that they have."""
        cluster.write("words", WORDS * REPEATS_COUNT)
        self.words_count += REPEATS_COUNT
        for name in applications:
            self.check_counts(cluster, name)

    def check_counts(self, cluster, name):
        """From the first run on, each word's counts must be 1, 2, 3 and so on up to the last."""
        program = [*self.java, HERE / "Counter.java"] if name == "streams" else [sys.executable, HERE / "counter.py", name]
        process = self.start(*program, cluster.address, self.directory / name)
        topic, total = f"{name}-counts", len(WORDS) * self.words_count
        if name != "bytewax":
            wait_until(f"{total} records in {topic}", lambda: process.poll() is not None or len(cluster.read(topic)) >= total)
            process.terminate()
        assert process.wait(WAIT_MAX_S) in (0, 128 + signal.SIGTERM), f"{name} has failed"
        records = cluster.read(topic)
        for _, word, _ in WORDS:
            counts = [int(value) for _, key, value in records if key == word]
            assert counts == list(range(1, self.words_count + 1)), f"{name} should count {word} to {self.words_count}: {counts}"
        print(f"{name} on {'mq' if cluster is self.mq else 'Kafka'}: {total} exact counts", flush=True)

    def use_kafka(self, applications):
        """The inputs are trimmed and transactional, so a copy that closed their gaps would have other offsets."""
        self.kafka.create("words", "orders", "orders.replica", *(f"{name}-counts" for name in applications))
        for topic in ("words", "orders"):
            self.kafka.write(topic, WORDS * 3)
            self.kafka.trim(topic)
        self.kafka.write("orders.replica", [(0, "partition 1 stays empty", b"x")])
        self.kafka.write("orders", orders("read"))
        self.check_groups(self.kafka, orders("read"))

        follower = self.start(*self.mirror, "--follow")
        self.count_words(self.kafka, applications)
        wait_until("--follow", lambda: "words" in self.mq.topics() and len(self.mq.read("words")) == len(WORDS) * REPEATS_COUNT)
        follower.send_signal(signal.SIGINT)
        assert follower.wait(WAIT_MAX_S) == 0
        self.kafka.write("orders", orders("unread"))
        self.kafka.write("words", WORDS)
        self.words_count += 1

    def cut_over(self):
        self.run(*self.mirror)
        print(self.run(*self.mirror, "--verify"), flush=True)

    def use_mq(self, applications):
        self.count_words(self.mq, applications)
        self.check_groups(self.mq, orders("unread"))
        if "quix" in applications:
            # Quix Streams restores a changelog record only if the input offset in its header is committed.
            shutil.rmtree(self.directory / "quix")
            self.count_words(self.mq, ["quix"])

    def check_groups(self, cluster, expected, groups=("current", "lagging")):
        for group in groups:
            records = cluster.read("orders", group)
            assert records == expected, f"the group {group} has read {records}"

    def roll_back(self):
        """By default, MirrorMaker would skip `*.replica`, copy aborted records, and fail on mq's own configs and large records."""
        topics = ["orders", "orders.replica", "new"]
        self.mq.create("new", durability="majority_fsync")
        self.mq.read("orders", MQ_ONLY_GROUP)
        for topic in topics:
            self.mq.write(topic, orders("read-in-mq"))
        self.check_groups(self.mq, orders("read-in-mq"))
        self.mq.write("orders", orders("late"))
        self.check_groups(self.mq, orders("late"), ["current"])
        self.mq.write("new", [(0, "large", bytes(2_000_000)), (1, "tombstone", None)])
        expected = {topic: self.mq.read(topic) for topic in topics}

        def has_arrived(topic):
            return topic in self.kafka.topics() and len(self.kafka.read(topic)) >= len(expected[topic])

        mirror_maker = self.start_rollback(topics)
        wait_until("the new records in Kafka", lambda: all(map(has_arrived, topics)))
        wait_until("the group's offsets in Kafka", lambda: self.kafka.committed("orders", "current") == self.kafka.ends("orders"))
        mirror_maker.terminate()
        mirror_maker.wait(WAIT_MAX_S)
        for topic in topics:
            records = self.kafka.read(topic)
            assert records == expected[topic], f"Kafka's {topic} has {[key for _, key, _ in records]}"

        # MirrorMaker translates only the end of a partition exactly. A group before it may keep its offset from the cutover.
        resumed, repeatable = self.kafka.read("orders", "lagging"), orders("unread") + orders("read-in-mq")
        assert [record for record in resumed if record not in repeatable] == orders("late"), resumed
        resumed_new = self.kafka.read("orders", MQ_ONLY_GROUP)
        assert sorted(resumed_new) == sorted(orders("read-in-mq") + orders("late")), resumed_new
        self.kafka.write("orders", orders("back"))
        self.check_groups(self.kafka, orders("back"))
        print(f"rollback: nothing lost; the lagging group has read {len(resumed) - len(orders('late'))} records again", flush=True)

    def start_rollback(self, topics):
        """Runs the commands that mqctl prints."""
        printed = self.run(*self.mirror, *topics, "--rollback", "rollback", "--rollback-from", f"kafka://{self.mq.address}")
        commands = [line.split(maxsplit=1) for line in printed.splitlines() if line.startswith("  ")]
        *preparations, copy = (f"exec {shlex.join(self.java)} {SCRIPTS[script]} {rest}" for script, rest in commands)
        for command in preparations:
            self.run("sh", "-c", command)
        return self.start("sh", "-c", copy)


def main(programs, jars, kafka, *parts):
    applications = [name for name in APPLICATIONS if name in parts or not parts]
    os.environ.setdefault("MQ__TELEMETRY__LEVEL", "warn")
    with ExitStack() as stack:
        migration = Migration(stack, Path(programs).resolve(), Path(jars).resolve(), kafka)
        migration.use_kafka(applications)
        migration.cut_over()
        migration.use_mq(applications)
        if "rollback" in parts or not parts:
            migration.roll_back()


if __name__ == "__main__":
    if len(sys.argv) < 4 or not set(sys.argv[4:]) <= {*APPLICATIONS, "rollback"}:
        sys.exit(__doc__)
    main(*sys.argv[1:])
