"""What the clients have seen. Each client appends to its own file, with one line for each note."""

import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

#: `acknowledged` and `failed` are the outcomes of a write. `recovered` is an error that the application has handled.
Kind = Literal["acknowledged", "failed", "processed", "recovered", "created", "deleting", "deleted"]


@dataclass(frozen=True)
class Note:
    client: str
    #: Unix time, in seconds.
    at: float
    kind: str
    #: A topic or a queue.
    subject: str
    #: The value of a record, which is unique, or the text of an error.
    text: str


class Notebook:
    def __init__(self, path: Path) -> None:
        self.client = path.name
        self._file = path.open("a", buffering=1)

    def add(self, kind: Kind, subject: str, text: object = "") -> None:
        self._file.write(f"{time.time()} {kind} {subject} {' '.join(str(text).split())}\n")

    def value(self, number: int) -> str:
        return f"{self.client}:{number}"


def number_of(value: str) -> int:
    return int(value.rpartition(":")[2])


class NoteReader:
    """Parses each line once, since the drill polls the notes on the machine that it measures."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._read_bytes: Counter[Path] = Counter()
        self._notes: list[Note] = []

    def all(self) -> list[Note]:
        for path in self._directory.iterdir():
            with path.open("rb") as file:
                file.seek(self._read_bytes[path])
                complete_lines = file.read().split(b"\n")[:-1]
            for line in complete_lines:
                self._read_bytes[path] += len(line) + 1
                at, kind, subject, text = line.decode().split(" ", 3)
                self._notes.append(Note(path.name, float(at), kind, subject, text))
        return list(self._notes)
