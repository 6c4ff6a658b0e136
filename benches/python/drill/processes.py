"""Starts the programs of the drill, gives them addresses, and waits for them."""

import itertools
import os
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

#: Outgoing connections have another IP address, and so cannot take these ports.
HOST = "127.62.0.1"
WAIT_MAX_S = 900


class Processes:
    """The programs are killed when `stack` is closed. Their logs are in `directory`."""

    def __init__(self, stack: ExitStack, directory: Path, first_port: int) -> None:
        self.stack = stack
        self.directory = directory
        self._ports = itertools.count(first_port)

    def addresses(self, count: int) -> list[str]:
        return [f"{HOST}:{next(self._ports)}" for _ in range(count)]

    def start(self, name: str, command: list[str], environment: dict[str, str]) -> subprocess.Popen[bytes]:
        with self.log(name).open("w") as output:
            process = subprocess.Popen(command, env=os.environ | environment, stdout=output, stderr=output)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def log(self, name: str) -> Path:
        return self.directory / f"{name}.log"


def holds_within(seconds: float, holds: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() >= deadline:
            return False
        time.sleep(0.5)
    return True


def wait_for(what: str, holds: Callable[[], bool]) -> None:
    if not holds_within(120, holds):
        raise TimeoutError(f"waited in vain for {what}")
