"""Runs seeded random programs against an original (RabbitMQ, Kafka) and against mq, and compares every answer.

    differential.py amqp|access|policies|kafka compare --mq HOST:PORT[,...] --original HOST:PORT --seeds A..B
    differential.py amqp|access|kafka record --original HOST:PORT --seeds A..B
    differential.py amqp|access|kafka replay --mq HOST:PORT[,...] [--seeds A..B]
    differential.py amqp|access|kafka differences --mq HOST:PORT[,...]

`A..B` leaves out B. A program first runs on the original, which gives a transcript of steps and answers. mq then gets
the same steps. `record` writes the transcripts to recorded/PROTOCOL.jsonl, so that `replay` needs no original.
`differences` replays all programs, and if they pass, writes mq's answers that differ on purpose to
recorded/PROTOCOL.differences.jsonl. The replay in tests/cluster/replay reads them, and so needs no rules of its own.
The exit code is 1 if there is a difference that docs/use/differences.md does not list.

PROTOCOL_programs.py knows the protocol. Steps and answers are JSON values, and answers are compared by `==`. It has:

JOBS
    How many programs run at a time, each on a thread.
version(address) -> str
    The original's name and version.
program(random)
    A generator of steps. Each `yield step` evaluates to the original's answer, so that a step can depend on earlier
    answers. Its only other input is `random`, a `random.Random`.
Session(addresses, wait_s)
    One run of one program. It gives what it creates names that no other run has, and keeps them out of the answers.
    `perform(step, expected)` returns the answer. `expected` is None on the original. On mq it is the original's answer,
    for which the session may wait up to `wait_s` seconds. `close()` deletes what the program has created.
SettlingSession
    The `Session` of `differences`. An answer that differs on purpose must be mq's final one, since it is written down.
intended(earlier, step, original, mq) -> str | None
    The name under which the docs list this difference of two answers. `earlier` holds the (step, answer) pairs before.
DIVERGING
    The names of the differences after which the two brokers have different states, so that the program ends there.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import dataclasses
import importlib
import json
import pathlib
import random
import re
import shlex
import sys
import threading
import traceback

sys.dont_write_bytecode = True

HERE = pathlib.Path(__file__).resolve().parent
DIFFERENCES = HERE.parents[1] / "docs/use/differences.md"
HEADINGS = {"amqp": "RabbitMQ", "policies": "RabbitMQ", "access": "RabbitMQ", "kafka": "Kafka"}
# How often a program may run on the original until two runs in a row agree.
ORIGINAL_RUNS_MAX = 5


@dataclasses.dataclass
class Outcome:
    """What the program of one seed has shown."""

    steps_count: int = 0
    intended: list = dataclasses.field(default_factory=list)
    failure: str | None = None


def listed_differences(protocol):
    """The names in the first column of the table in the protocol's section of the docs."""
    for section in DIFFERENCES.read_text(encoding="utf-8").split("\n## "):
        if section.startswith(HEADINGS[protocol] + "\n"):
            return set(re.findall(r"^\| `([^`]+)` \|", section, re.MULTILINE))
    sys.exit(f"{DIFFERENCES} has no section {HEADINGS[protocol]}")


def text(value):
    return json.dumps(value, separators=(",", ":"))


def plain(value):
    """The value as a recording gives it back: with lists for tuples, and shared with nobody."""
    return json.loads(text(value))


class Runner:
    """Runs the programs of one protocol as the command line says."""

    def __init__(self, options):
        self.options = options
        self.programs = importlib.import_module(f"{options.protocol}_programs")
        self.listed = listed_differences(options.protocol)
        self.recording = HERE / "recorded" / f"{options.protocol}.jsonl"

    def session(self, addresses):
        kind = self.programs.SettlingSession if self.options.mode == "differences" else self.programs.Session
        return contextlib.closing(kind(addresses.split(","), self.options.wait))

    def run_on_original(self, seed):
        transcript, answer = [], None
        program = self.programs.program(random.Random(seed))
        with self.session(self.options.original) as session:
            while True:
                try:
                    step = plain(program.send(answer))
                except StopIteration:
                    return transcript
                answer = plain(session.perform(plain(step), None))
                transcript.append([step, plain(answer)])

    def steady_transcript(self, seed, last):
        """A transcript that the original gives twice in a row. One run alone may have missed a late delivery."""
        for _ in range(ORIGINAL_RUNS_MAX - 1):
            transcript = self.run_on_original(seed)
            if transcript == last:
                return transcript
            last = transcript
        raise RuntimeError("the original answers differently each time: the program must avoid that race")

    def run_on_mq(self, transcript):
        outcome = Outcome()
        with self.session(self.options.mq) as session:
            for index, (step, expected) in enumerate(transcript):
                outcome.steps_count += 1
                try:
                    answer = plain(session.perform(plain(step), plain(expected)))
                except Exception:  # noqa: BLE001 - the report needs the steps that led to any failure.
                    outcome.failure = describe(transcript, index, traceback.format_exc())
                    break
                if answer == expected:
                    continue
                name = self.programs.intended(transcript[:index], step, expected, answer)
                if name not in self.listed:
                    remark = f"{DIFFERENCES.name} does not list `{name}`" if name else first_difference(expected, answer)
                    outcome.failure = describe(transcript, index, f"{text(answer)}\n  {remark}")
                    break
                ends_program = name in self.programs.DIVERGING
                outcome.intended.append(
                    {"step": index, "name": name, "ends_program": ends_program, "original": expected, "mq": answer}
                )
                if ends_program:
                    break
        return outcome

    def compare(self, seed):
        transcript = self.run_on_original(seed)
        outcome = self.run_on_mq(transcript)
        if outcome.failure is None:
            return outcome
        steady = self.steady_transcript(seed, transcript)
        return outcome if steady == transcript else self.run_on_mq(steady)

    def record(self):
        seeds = self.options.seeds
        with self.pool() as pool:
            transcripts = list(pool.map(lambda seed: self.steady_transcript(seed, self.run_on_original(seed)), seeds))
        lines = [{"original": self.programs.version(self.options.original)}]
        for seed, transcript in zip(seeds, transcripts, strict=True):
            lines += [{"seed": seed}, *transcript]
        self.recording.parent.mkdir(exist_ok=True)
        self.recording.write_text("".join(text(line) + "\n" for line in lines), encoding="utf-8")
        print(f"recorded {len(seeds)} programs of {lines[0]['original']} in {self.recording}")

    def read_recording(self):
        """The original's version, and the transcript of each seed."""
        head, *lines = map(json.loads, self.recording.read_text(encoding="utf-8").splitlines())
        transcripts = {}
        for line in lines:
            if isinstance(line, dict):
                transcript = transcripts[line["seed"]] = []
            else:
                transcript.append(line)
        return head["original"], transcripts

    def write_differences(self):
        """Writes nothing, and returns false, if a difference is not intended."""
        original, transcripts = self.read_recording()
        outcomes = {}

        def run(seed):
            outcomes[seed] = self.run_on_mq(transcripts[seed])
            return outcomes[seed]

        if not self.judge(f"recorded {original}", list(transcripts), run):
            return False
        lines = [{"seed": seed} | difference for seed in transcripts for difference in outcomes[seed].intended]
        path = self.recording.with_suffix(".differences.jsonl")
        path.write_text("".join(text(line) + "\n" for line in lines), encoding="utf-8")
        print(f"wrote {len(lines)} differences to {path}")
        return True

    def pool(self):
        return concurrent.futures.ThreadPoolExecutor(self.options.jobs or self.programs.JOBS)

    def judge(self, original, seeds, run):
        """Runs the seeds, and prints each failure and a summary. Returns true if all have passed."""
        has_failed_enough = threading.Event()

        def guarded(seed):
            if has_failed_enough.is_set():
                return None
            try:
                return run(seed)
            except Exception:  # noqa: BLE001 - the report needs the seed of any failure.
                return Outcome(failure=traceback.format_exc())

        outcomes, failed = [], []
        with self.pool() as pool:
            for seed, outcome in zip(seeds, pool.map(guarded, seeds), strict=True):
                if outcome is None:
                    continue
                outcomes.append(outcome)
                if outcome.failure:
                    failed.append(seed)
                    print(f"seed {seed} differs:\n{outcome.failure}\n  again: {self.command(seed)}\n", flush=True)
                if len(failed) >= self.options.failures_max:
                    has_failed_enough.set()
        intended = collections.Counter(it["name"] for outcome in outcomes for it in outcome.intended)
        print(
            f"{len(outcomes)} programs with {sum(outcome.steps_count for outcome in outcomes)} steps against {original}: "
            f"{len(failed)} differ {failed}; intended differences: {dict(sorted(intended.items()))}"
        )
        return bool(outcomes) and not failed

    def command(self, seed):
        options = self.options
        mode = "compare" if options.mode == "compare" else "replay"
        words = [sys.executable, str(HERE / "differential.py"), options.protocol, mode, "--mq", options.mq]
        if options.mode == "compare":
            words += ["--original", options.original]
        return shlex.join([*words, "--seeds", f"{seed}..{seed + 1}"])


def describe(transcript, index, answer_of_mq):
    lines = [f"  {number:3} {text(step)} -> {text(answer)}" for number, (step, answer) in enumerate(transcript[:index])]
    step, expected = transcript[index]
    lines += [f"  {index:3} {text(step)}", f"  original: {text(expected)}", f"  mq:       {answer_of_mq}"]
    return "\n".join(lines)


def first_difference(original, mq, path=""):
    """Where two long answers part."""
    if isinstance(original, list) and isinstance(mq, list):
        original, mq = dict(enumerate(original)), dict(enumerate(mq))
    if isinstance(original, dict) and isinstance(mq, dict):
        for key in original | mq:
            if original.get(key) != mq.get(key):
                return first_difference(original.get(key), mq.get(key), f"{path}/{key}")
    return f"at {path or '/'}: the original has {text(original)}, mq has {text(mq)}"


def seed_range(argument):
    start, end = argument.split("..")
    return range(int(start), int(end))


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("protocol", choices=HEADINGS)
    parser.add_argument("mode", choices=["compare", "record", "replay", "differences"])
    parser.add_argument("--mq", metavar="HOST:PORT[,...]")
    parser.add_argument("--original", metavar="HOST:PORT")
    parser.add_argument("--seeds", type=seed_range, metavar="A..B")
    parser.add_argument("--jobs", type=int, help="programs at a time")
    parser.add_argument("--wait", type=float, default=60, metavar="SECONDS", help="for an answer that is due (60)")
    parser.add_argument("--failures-max", type=int, default=5, help="start no program after so many have failed (5)")
    options = parser.parse_args()
    needed = {"compare": ["mq", "original", "seeds"], "record": ["original", "seeds"]}
    for name in needed.get(options.mode, ["mq"]):
        if not getattr(options, name):
            parser.error(f"{options.mode} needs --{name}")
    return options


def main():
    options = parse_options()
    runner = Runner(options)
    if options.mode == "record":
        runner.record()
        return True
    if options.mode == "compare":
        return runner.judge(runner.programs.version(options.original), options.seeds, runner.compare)
    if options.mode == "differences":
        return runner.write_differences()
    original, transcripts = runner.read_recording()
    seeds = options.seeds or list(transcripts)
    return runner.judge(f"recorded {original}", seeds, lambda seed: runner.run_on_mq(transcripts[seed]))


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
