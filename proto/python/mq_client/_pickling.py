"""Pickles the items of a `Queue`. Plain pickle would let whoever can write to the topic run code in its readers."""

from __future__ import annotations

import io
import pickle
from collections.abc import Iterable
from typing import Any

#: The classes that need no permission, besides those that pickle has built in: numbers, texts, lists, tuples, sets, dicts.
_HARMLESS = {
    "builtins": ["complex", "range"],
    "collections": ["OrderedDict", "deque"],
    "datetime": ["date", "datetime", "time", "timedelta", "timezone"],
    "decimal": ["Decimal"],
    "uuid": ["UUID"],
}


class Pickling:
    def __init__(self, classes: Iterable[type]) -> None:
        self._allowed = {(module, name) for module, names in _HARMLESS.items() for name in names}
        self._allowed |= {(allowed.__module__, allowed.__qualname__) for allowed in classes}

    def dumps(self, item: object) -> bytes:
        """Refuses an item that no reader would load."""
        data = pickle.dumps(item, protocol=5)
        self.loads(data)
        return data

    def loads(self, data: bytes) -> Any:
        return _Unpickler(data, self._allowed).load()


class _Unpickler(pickle.Unpickler):
    def __init__(self, data: bytes, allowed: set[tuple[str, str]]) -> None:
        super().__init__(io.BytesIO(data))
        self._allowed = allowed

    def find_class(self, module: str, name: str) -> Any:
        if (module, name) not in self._allowed:
            raise pickle.UnpicklingError(f"an item has a {module}.{name}: name its class in Queue(..., classes=[...])")
        return super().find_class(module, name)
