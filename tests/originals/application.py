"""The application of deliveries.py: workers that fail on some messages, hold others, exit early, and are restarted.

Messages are numbered from 0. A fault `[index, action, times]` of a `publish` step makes the worker that handles this
message of the step take the action, for the first `times` deliveries. An action either ends the worker (`ENDINGS`), or
is a verdict of the protocol. Otherwise the verdict is `accept`.

A worker has `receive(wait_s)`, which returns a batch of `(number, receipt)`, `settle(receipt, verdict)`, `commit()` for the end
of a batch, and `end(how)`, which returns the batch that was still on its way.
"""

import collections
import itertools
import time
import uuid
from random import Random
from typing import Any

Step = list[Any]

ENDINGS = {"crash", "close", "cancel", "hang"}
# Lets the broker notice a crash before the next worker starts. No result depends on that.
RESTART_S = 0.03
ATTEMPTS_MAX_COUNT = 1000
# The silence after which a broker is taken to have nothing more: without a backlog, and with one.
IDLE_MIN_S = 1
IDLE_MAX_S = 10
POLL_MIN_S = 0.02
POLL_MAX_S = 0.3
# No response is late because of the machine for so long.
SILENCE_MAX_S = 120
# For how long the workers of a step may wait for a message that the original delivers in this step.
LATENESS_MAX_S = 3
# This much of each gap between two batches is not counted as waiting. A step can take hundreds of round trips, and the
# speed of a debug build is not under test.
ROUND_TRIP_S = 0.25
RESTARTS_MAX_COUNT = 30


class DeliveredLessError(Exception):
    """mq has not delivered what the original has."""


class DeliveredLateError(Exception):
    """mq has delivered a message more than `LATENESS_MAX_S` later than the original."""


class StalledError(Exception):
    """The test itself has missed a deadline that it had configured in the broker, so the run proves nothing."""


def publish_step(random, actions, poison_times):
    """`poison_times` failures exceed the scenario's delivery limit."""
    count = random.choice([3, 6, 12, 30])
    faulty = sorted(random.sample(range(count), random.choice([0, 1, 1, 2])))
    faults = [[index, random.choice(actions), random.choice([1, 2, poison_times, poison_times])] for index in faulty]
    return ["publish", {"count": count, "faults": faults}]


def work_step(random, settings, endings, is_last):
    fields = {
        "count": None if is_last else random.choice([1, 4, 10]),
        "workers_count": random.choice([1, 1, 1, 2]),
        "lifetime": random.choice([None, None, None, 2, 5, 9]),
        "ending": random.choice(endings),
        "settings": settings,
    }
    return ["work", fields]


def restart_steps(random: Random, attempts_max: int, held_count: int, arrivals_count: int, settings: dict[str, Any]) -> list[Step]:
    """Restarts a worker that holds the first messages. Half of the series end near the delivery limit, where mq isolates."""
    near_limit = max(1, attempts_max + random.randint(-1, 3))
    restarts_count = random.choice([near_limit, near_limit, random.randint(4, RESTARTS_MAX_COUNT), RESTARTS_MAX_COUNT])
    fields = {
        "held_count": held_count,
        "arrivals_count": arrivals_count,
        "ending": random.choice(["close", "close", "crash"]),
        "settings": settings,
    }
    return [["hold", fields]] * restarts_count


class WaitClock:
    """Measures for how long the workers of one step have waited for messages."""

    def __init__(self) -> None:
        self.waited_s = 0.0
        # The timeouts of the empty polls since the last batch. Unlike the silence, their sum does not grow while the test stalls.
        self.polled_s = 0.0
        self.received_at = time.monotonic()

    def silence_s(self) -> float:
        return time.monotonic() - self.received_at

    def note_batch(self) -> None:
        # Slow responses of a busy machine must not add up, but a single request that the broker blocks must count.
        gap_s = self.silence_s() if self.silence_s() > LATENESS_MAX_S else self.polled_s
        self.waited_s += max(0, gap_s - ROUND_TRIP_S)
        self.polled_s = 0
        self.received_at = time.monotonic()


class Application:
    """One run of a scenario. A subclass has `send(numbers)`, `start_worker(**settings)`, `has_backlog()` and `close()`."""

    def __init__(self):
        self.name = f"deliveries-{uuid.uuid4().hex[:12]}"
        self.handled = []
        self.faults = {}
        self.attempts = collections.Counter()
        self.accepted = set()
        self.rejected = set()
        # The publisher has got an error for these.
        self.refused = set()
        # For how long hung workers have locked each message. A subclass whose workers hang has `lock_s`.
        self.hung_s = collections.Counter()
        self.workers = {}
        self.history = []

    def perform(self, steps, expected, wait_s):
        """Returns the result after each step. `expected` is None on the original, and the original's results on mq."""
        results = []
        self.wait_s = wait_s
        for index, (name, fields) in enumerate(steps):
            self.history.append(f"\n    {index} {name}")
            self.expected = expected and expected[index]
            self.clock = WaitClock()
            # The clock's reading when each message was last handled in this step. Further attempts on mq are left out.
            self.waits_s = {}
            getattr(self, name)(**fields)
            self.check_promptness()

            dead = self.dead_letters() if index == len(steps) - 1 else ()
            sets = {"accepted": self.accepted, "refused": self.refused, "dead": dead}
            result = {"handled": list(self.handled), "waits_s": sorted(self.waits_s.items())}
            results.append(result | {key: sorted(numbers) for key, numbers in sets.items()})
        results[-1]["history"] = " ".join(self.history)
        return results

    def check_promptness(self) -> None:
        """The originals make workers wait only for the locks of hung workers. Their other waits are the machine's, and excuse nothing.

        Which messages share a batch with the one that hangs varies between runs, so the locks of this run are the ones that count.
        """
        for number, original_s in self.expected["waits_s"] if self.expected else []:
            if self.waits_s.get(number, 0) > self.hung_s[number] + LATENESS_MAX_S:
                waits = f"workers have waited {self.waits_s[number]} s, and {original_s} s on the original"
                raise DeliveredLateError(f"message {number}: {waits}\n  on mq:{' '.join(self.history)}")

    def dead_letters(self):
        return set()

    def pause(self, seconds):
        time.sleep(seconds)

    def publish(self, count, faults):
        first = len(self.handled)
        self.handled += [0] * count
        self.faults |= {first + index: (action, times) for index, action, times in faults}
        self.send(range(first, first + count))

    def finished(self):
        return self.accepted | self.rejected | self.refused

    def missing(self):
        """The messages with which mq is behind the original."""
        if not self.expected:
            return set()
        dead = self.dead_letters()
        behind = {number for number, count in enumerate(self.expected["handled"]) if self.handled[number] < count}
        return (behind | set(self.expected["dead"]) - dead) - self.accepted - self.refused

    def work(self, count, workers_count, lifetime, ending, settings):
        """Workers take turns until they have handled `count` messages, or all. Each exits after `lifetime` messages.

        On mq they instead continue until they have caught up with the original, so that slowness causes no difference.
        """
        handled_before = sum(self.handled)

        def is_done():
            if self.missing():
                return False
            has_enough = count and (self.expected or sum(self.handled) == handled_before + count)
            return has_enough or len(self.finished() | self.dead_letters()) == len(self.handled)

        ages = {}
        for slot in itertools.cycle(range(workers_count)):
            if is_done() or self.is_drained():
                break
            if slot not in self.workers:
                self.workers[slot], ages[slot] = self.start_worker(**settings), 0
            worker = self.workers[slot]
            batch = self.receive(slot)
            for number, receipt in batch:
                ages[slot] += number not in self.finished()
                action = self.handle(number)
                if action == "hang":
                    self.hung_s.update({locked: self.lock_s for locked, _ in batch})
                if action in ENDINGS:
                    self.end_worker(slot, action)
                    break
                worker.settle(receipt, action)
                if ages[slot] == lifetime or is_done():
                    self.history.append(f"exit-after-{number}")
                    worker.commit()
                    self.end_worker(slot, ending)
                    break
            else:
                worker.commit()
            if batch:
                self.clock.received_at = time.monotonic()
        self.end_step("close")

    def hold(self, held_count: int, arrivals_count: int, ending: str, settings: dict[str, Any]) -> None:
        """A worker holds the first messages, as Celery holds delayed tasks, accepts those that arrive meanwhile, and exits."""
        self.workers[0] = self.start_worker(**settings)
        self.publish_within_prefetch(arrivals_count)
        self.collect(held_count)
        self.end_step(ending)

    def work_concurrently(self, workers_count: int, arrivals_count: int, settings: dict[str, Any]) -> None:
        """Workers run a long job for each message: they accept none until all have started."""
        self.workers = {slot: self.start_worker(**settings) for slot in range(workers_count)}
        self.publish_within_prefetch(arrivals_count)
        # Kafka requires acknowledgements in the order of their offsets.
        for number, (worker, receipt) in sorted(self.collect(len(self.handled)).items()):
            self.accepted.add(number)
            worker.settle(receipt, "accept")
        for worker in self.workers.values():
            worker.commit()
        self.end_step("close")

    def publish_within_prefetch(self, count: int) -> None:
        """The running workers have room for these messages, so no race with a length limit excuses a refusal."""
        self.publish(count, [])
        self.clock = WaitClock()
        if self.expected and (refused := self.refused - set(self.expected["refused"])):
            raise DeliveredLessError(self.describe(refused))

    def collect(self, held_count: int) -> dict[int, tuple[Any, Any]]:
        """Receives all messages. Returns the worker and the receipt of those below `held_count`, and accepts the others."""
        held: dict[int, tuple[Any, Any]] = {}
        for slot, worker in itertools.cycle(self.workers.items()):
            has_all = len(self.finished() | self.dead_letters() | set(held)) == len(self.handled)
            is_done = not self.missing() if self.expected else has_all
            if is_done or self.is_drained():
                break
            for number, receipt in self.receive(slot):
                if number < held_count:
                    self.count_handling(number)
                    held[number] = (worker, receipt)
                else:
                    worker.settle(receipt, self.handle(number))
            worker.commit()
        return held

    def end_step(self, ending: str) -> None:
        if missing := self.missing():
            raise DeliveredLessError(self.describe(missing))
        for slot in list(self.workers):
            self.end_worker(slot, ending)

    def receive(self, slot: int) -> list[tuple[int, Any]]:
        poll_s = min(POLL_MIN_S + self.clock.polled_s / 2, POLL_MAX_S)
        batch: list[tuple[int, Any]] = self.workers[slot].receive(poll_s)
        if batch:
            if self.clock.silence_s() > IDLE_MIN_S:
                self.history.append(f"({self.clock.silence_s():.1f} s)")
            self.clock.note_batch()
        else:
            self.clock.polled_s += poll_s
        self.note_received(f"worker{slot}", batch)
        return batch

    def is_drained(self) -> bool:
        if self.missing():
            return self.clock.silence_s() > self.wait_s
        polled_s = self.clock.polled_s
        return polled_s > IDLE_MAX_S or (polled_s > IDLE_MIN_S and not self.has_backlog())

    def note_received(self, receiver, batch):
        numbers = [number for number, _ in batch]
        if numbers:
            self.history.append(f"{receiver}{numbers}".replace(" ", ""))
            self.attempts.update(numbers)
            assert max(self.attempts.values()) <= ATTEMPTS_MAX_COUNT, f"endless redeliveries: {self.attempts}"

    def count_handling(self, number: int) -> None:
        if number in self.finished():
            return
        self.handled[number] += 1
        if not self.expected or self.handled[number] <= self.expected["handled"][number]:
            self.waits_s[number] = round(self.clock.waited_s, 2)

    def handle(self, number):
        """Counts a delivery, and returns the worker's action."""
        action, times = self.faults.get(number, (None, 0))
        self.count_handling(number)
        if self.handled[number] > times or not action:
            self.accepted.add(number)
            return "accept"
        self.history.append(f"{action}-{number}")
        if action == "reject":
            self.rejected.add(number)
        return action

    def end_worker(self, slot, how):
        self.note_received("unread", self.workers.pop(slot).end(how))
        time.sleep(RESTART_S)

    def describe(self, missing):
        lines = [
            f"message {number} with fault {self.faults.get(number)}: handled {self.handled[number]} times, and "
            f"{self.expected['handled'][number]} on the original" + ", which dead-letters it" * (number in self.expected["dead"])
            for number in sorted(missing)
        ]
        return "\n  ".join([*lines, "on mq:" + " ".join(self.history)])
