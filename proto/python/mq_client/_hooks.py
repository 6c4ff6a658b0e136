"""The program's hooks around sends and handlers."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any

from ._errors import log
from ._messages import Record

#: Gets the error of a send, or None when its record is stored.
OutcomeCallback = Callable[[BaseException | None], object]
#: Gets the topic and a copy of the record, to which it may add headers.
SendHook = Callable[[str, Record], OutcomeCallback | None]
#: Gets the Job, Record or Batch, and returns a context manager in which the handler runs.
HandlerHook = Callable[[Any], AbstractContextManager[object]]


class HookedSend:
    """Passes the records of one call to the send hook, and later its outcome."""

    def __init__(self, hook: SendHook | None) -> None:
        self._hook = hook
        self._callbacks: list[OutcomeCallback] = []

    def add(self, topic: str, records: Any) -> None:
        """`records` must be copies. If the hook raises, the send fails."""
        if self._hook is None:
            return
        try:
            for record in records:
                if (callback := self._hook(topic, record)) is not None:
                    self._callbacks.append(callback)
        except BaseException as error:
            self.end(error)
            raise

    def end(self, error: BaseException | None) -> None:
        callbacks = self._callbacks
        self._callbacks = []
        for callback in callbacks:
            try:
                callback(error)
            except Exception:  # noqa: BLE001 - the outcome of the send stands
                log.exception("the send hook's callback has failed")

    @contextmanager
    def until_outcome(self) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            self.end(error)
            raise
        self.end(None)
