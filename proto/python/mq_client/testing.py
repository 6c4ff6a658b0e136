"""A throwaway broker for tests. With pytest, use the fixtures `mq_broker` and `mq_client`."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Self

__all__ = ["Broker"]

#: How long a broker may take to start or stop, and how often its output is read meanwhile, in seconds.
_WAIT_MAX = 60.0
_POLL_INTERVAL = 0.01
_ANY_PORT = "127.0.0.1:0"


class Broker:
    """Runs `mqd` on free loopback ports and a temporary directory, until it is closed or this process ends.

    The `program` is by default that in the variable MQD, or `mqd` on the PATH. `configs` are broker settings, such as
    {"groups.session_timeout": "3s"}.
    """

    def __init__(self, program: str | os.PathLike[str] | None = None, *, configs: Mapping[str, str] | None = None) -> None:
        name = os.fspath(program or os.environ.get("MQD") or "mqd")
        found = shutil.which(name)
        if found is None:
            raise FileNotFoundError(f"cannot find the program {name}; put mqd on the PATH, or its path in the variable MQD")
        self._program = found

        # Inherited settings could make the broker join a real cluster, or write to a real object store.
        self._environment = {key: value for key, value in os.environ.items() if not key.startswith("MQ_")}
        # The broker's input is a pipe, which ends with this process, even if that is killed.
        self._environment["MQ_EXIT_WITH_STDIN"] = "1"
        for key, value in (configs or {}).items():
            self._environment["MQ__" + key.upper().replace(".", "__")] = value

        self._directory = tempfile.TemporaryDirectory(prefix="mqd-")
        #: The host and port of the gRPC API.
        self.address = _ANY_PORT
        self._start()

    def restart(self) -> None:
        """Stops the broker cleanly, and starts it with the same data and address."""
        self._process.terminate()
        self._wait_for_exit()
        self._start()

    def close(self) -> None:
        """Ends the broker, and deletes its data."""
        self._process.kill()
        self._wait_for_exit()
        self._directory.cleanup()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _wait_for_exit(self) -> None:
        self._process.wait(_WAIT_MAX)
        assert self._process.stdin is not None
        self._process.stdin.close()

    def _start(self) -> None:
        root = Path(self._directory.name)
        command = [self._program, "--data-dir", str(root / "data"), "--grpc-listen", self.address]
        command += ["--peer-listen", _ANY_PORT, "--admin-listen", _ANY_PORT]
        with (root / "log").open("wb") as log:
            self._process = subprocess.Popen(command, env=self._environment, stdin=subprocess.PIPE, stdout=log, stderr=log)
        try:
            self.address = self._wait_until_ready(root / "log")
        except BaseException:
            self.close()
            raise

    def _wait_until_ready(self, log: Path) -> str:
        deadline = time.monotonic() + _WAIT_MAX
        while self._process.poll() is None and time.monotonic() < deadline:
            if ready := re.search(rb"is ready: gRPC (127\.0\.0\.1:\d+)\D", log.read_bytes()):
                return ready[1].decode()
            time.sleep(_POLL_INTERVAL)
        raise RuntimeError(f"mqd has not become ready; its output:\n{log.read_text(errors='replace')}")
