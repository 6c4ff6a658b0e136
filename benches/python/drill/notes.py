"""What the clients have seen. Each client appends to its own file, with one line for each note."""

import time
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


def read_notes(directory: Path) -> list[Note]:
    notes = []
    for path in sorted(directory.iterdir()):
        complete_lines = path.read_text().split("\n")[:-1]
        for line in complete_lines:
            at, kind, subject, text = line.split(" ", 3)
            notes.append(Note(path.name, float(at), kind, subject, text))
    return notes
