"""Runs seeded scenarios with failing consumers on an original and on mq, and checks that mq delivers neither less nor later.

    deliveries.py amqp|share --seeds A..B [--original ADDRESS] [--mq ADDRESS[,...]] [--results FILE]

differential.py compares every answer, so its programs must avoid races. Here only the result counts: after each step,
the application must have handled each message on mq at least as often as on the original. Messages that were only
prefetched, and duplicates after a success, are not counted.

The workers must also not have waited more than 3 s for any of these deliveries. A busy machine can cause
that too, so late scenarios are repeated after the others, fewer at a time, and fail if they are late every time.

`--results` keeps the original's results, so that later runs of the same scenarios need no `--original`.

PROTOCOL_scenarios.py has `scenario(random)` and `restart_scenario(random)`, which return steps as JSON values, and
`Run(addresses)`, a subclass of `application.Application` with a method for each kind of step.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import importlib
import itertools
import json
import pathlib
import random
import sys
import traceback

sys.dont_write_bytecode = True

from application import DeliveredLateError, DeliveredLessError, StalledError, Step
from differential import seed_range, text

RUNS_MAX_COUNT = 4
LATE = "delivers late"
STALLED = "stalls"
# `--jobs` is divided by these for the first run of all seeds, and for each repeat of the late and stalled ones.
JOBS_DIVISORS = [1, 3, 8]


class Comparison:
    def __init__(self, options):
        self.options = options
        self.scenarios = importlib.import_module(f"{options.protocol}_scenarios")
        # The key is the whole scenario, so a changed generator cannot meet old results.
        self.results = {}
        if options.results and options.results.exists():
            self.results = json.loads(options.results.read_text(encoding="utf-8"))

    def run(self, addresses, steps, expected=None):
        for _ in range(RUNS_MAX_COUNT):
            with contextlib.suppress(StalledError), contextlib.closing(self.scenarios.Run(addresses.split(","))) as run:
                return run.perform(steps, expected, self.options.wait)
        raise StalledError(f"the machine was too slow for this scenario {RUNS_MAX_COUNT} times; lower --jobs")

    def compare(self, seed):
        """Returns the verdict, a report unless the seed has passed, and counts of messages for the summary."""
        generate = self.scenarios.restart_scenario if seed % 3 == 2 else self.scenarios.scenario
        steps = generate(random.Random(seed))
        listing = list_steps(steps)
        try:
            if self.options.original and text(steps) not in self.results:
                self.results[text(steps)] = self.run(self.options.original, steps)
            if text(steps) not in self.results:
                return "cannot run", "  the original has no result for this scenario yet; give --original", {}
            expected = self.results[text(steps)]
            listing += f"  on the original:{expected[-1]['history']}\n"
            results = self.run(self.options.mq, steps, expected) if self.options.mq else expected
        except DeliveredLessError as error:
            return "delivers less", f"{listing}  {error}", {}
        except DeliveredLateError as error:
            return LATE, f"{listing}  {error}", {}
        except StalledError as error:
            return STALLED, f"  {error}", {}
        except Exception:  # noqa: BLE001 - the report needs the seed of any failure.
            return "cannot run", listing + traceback.format_exc(), {}
        return "passes", None, count_accepted(expected[-1], results[-1])

    def judge(self):
        options, verdicts, total = self.options, collections.defaultdict(list), collections.Counter()
        seeds = options.seeds
        for divisor in JOBS_DIVISORS:
            with concurrent.futures.ThreadPoolExecutor(max(1, options.jobs // divisor)) as pool:
                runs = {pool.submit(self.compare, seed): seed for seed in seeds}
                for run in concurrent.futures.as_completed(runs):
                    seed = runs[run]
                    verdict, report, counts = run.result()
                    verdicts[verdict].append(seed)
                    total.update(counts)
                    if report:
                        print(f"seed {seed} {verdict}:\n{report}\n  again: --seeds {seed}..{seed + 1}\n", flush=True)
            if not verdicts.keys() & {LATE, STALLED} or divisor == JOBS_DIVISORS[-1]:
                break
            seeds = sorted(verdicts.pop(LATE, []) + verdicts.pop(STALLED, []))
            print(f"repeating the late or stalled seeds {seeds}", flush=True)
        if options.results and options.original:
            options.results.write_text(text(self.results), encoding="utf-8")
        passed = verdicts.pop("passes", [])
        print(f"{len(passed)} of {len(options.seeds)} scenarios pass {dict(verdicts)}; accepted messages: {dict(total)}")
        return bool(passed) and not verdicts


def list_steps(steps: list[Step]) -> str:
    lines = []
    for step, group in itertools.groupby(enumerate(steps), key=lambda it: it[1]):
        indexes = [index for index, _ in group]
        repeats = f", {len(indexes)} times" if len(indexes) > 1 else ""
        lines.append(f"  {indexes[0]:2} {text(step)}{repeats}\n")
    return "".join(lines)


def count_accepted(original, mq):
    refused = {*original["refused"], *mq["refused"]}
    on_original, on_mq = set(original["accepted"]) - refused, set(mq["accepted"]) - refused
    return {"on both": len(on_original & on_mq), "only on mq": len(on_mq - on_original), "only on the original": len(on_original - on_mq)}


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("protocol", choices=["amqp", "share"])
    parser.add_argument("--seeds", type=seed_range, metavar="A..B", required=True)
    parser.add_argument("--original", metavar="ADDRESS")
    parser.add_argument("--mq", metavar="ADDRESS[,...]")
    parser.add_argument("--results", type=pathlib.Path, metavar="FILE")
    parser.add_argument("--jobs", type=int, default=24, help="scenarios at a time (24)")
    parser.add_argument("--wait", type=float, default=60, metavar="SECONDS", help="for a delivery that is due (60)")
    options = parser.parse_args()
    if sum(map(bool, [options.original, options.mq, options.results])) < 2:
        parser.error("give at least two of --original, --mq and --results")
    return options


if __name__ == "__main__":
    sys.exit(0 if Comparison(parse_options()).judge() else 1)
