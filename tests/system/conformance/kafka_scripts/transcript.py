"""A transcript: command lines of Kafka's scripts, each followed by what it printed, in a text file.

    # a comment
    $ kafka-topics --bootstrap-server BROKER --create --topic orders
    < a line of standard input
    Created topic orders.
    ! a line of standard error
    exit 1

BROKER stands for the address of the node and DIR for a directory with the files that `file NAME` makes of the lines after it, which begin
with `< `, and those of a log that `log` makes. `member GROUP TOPIC,... PROTOCOL` has a consumer join a group until `leave`. Output in the
order of a hash table follows `$? ` instead of `$ `, and is told in the order of its text.

Where ours prints something else on purpose, `~ ` and the reason follow, and then what it prints, each line after `= `.

What differs in every run is told by kind: ADDRESS, ID and NOW. An empty line of standard output is a `\\n`, blanks at the end of a line
are `\\s`. Log lines, stack traces and the table of options, which Kafka prints after each mistake, are left out.
"""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

COMMAND: Final = "$ "
UNORDERED: Final = "$? "
INPUT: Final = "< "
APART: Final = "~ "
OURS: Final = "= "
EMPTY_LINE: Final = "\\n"
DIRECTIVES: Final = ("file ", "log", "member ", "leave")

_DAY_MS: Final = 86_400_000
_LOG_LINE: Final = re.compile(
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d+ |\s+at \w|(Caused by|\s+Suppressed): |\s+\.\.\. \d+ more|\[\d{4}-\d\d-\d\d "
)
_EXCEPTION: Final = re.compile(r"(?:Exception in thread .*?)?[a-z]\w*(?:\.\w+)*\.[A-Z][\w$]*(?:Exception|Error)\b")
# What the JVM of the tools says when a tool ends itself within its own `try`.
_TOOL_SERVER: Final = ("null", "ToolServer$Ended")
_TOOL_SERVER_OUTPUT: Final = "\nError: Executing consumer group command failed due to null\n"
# Kafka prints it among the records, ours on standard error.
_DEPRECATED: Final = "is deprecated and will be removed in a future version. Use --"
_ADVERTISEMENT: Final = "The consumer rebalance protocol (KIP-848) is production-ready!"
_OPTION_TABLE: Final = re.compile(r"Option\s+Description\s*$|usage: ")
# Ours name the page of options instead, say why, and have a sentence where Kafka's have a stack trace.
_HELP_LINES: Final = ("  help: ", "  why:  ", "error: ", "warning: ", "WARN: ")
_ADDRESS: Final = re.compile(r"(?:127\.0\.0\.1|localhost):\d+")
_LONG_ID: Final = re.compile(r"\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b")
_SHORT_ID: Final = re.compile(r"(?<![\w.[-])(?!--|LatestCoordinatorEpoch)[\w-]{22}(?![\w(-])")
_MOMENT: Final = re.compile(r"\b\d{13}\b")
# How long the log of the metadata is, where a node has its files, and how large they are.
_LENGTH: Final = re.compile(r"(?<= Epoch: )\d+|(?<=HighWatermark: {10})\d+|(?<=\tID\t)\d+ +")
_DIRECTORY: Final = re.compile(r'(?<="logDir":")[^"]+')
# Ours leave to the broker which of its directories it takes.
_DIRECTORIES: Final = re.compile(r'(?<="log_dirs":\[")[^"]+')
_SIZE: Final = re.compile(r'(?<="size":)[1-9]\d*')
# The settings of a topic, in the order of a hash table.
_SETTINGS: Final = re.compile(r"(?<=\tConfigs: )\S+")


@dataclass(slots=True)
class Step:
    """One line that does something, the comments before it, what it reads and what is expected of it."""

    line: str
    before: list[str] = field(default_factory=list)
    standard_input: list[str] = field(default_factory=list)
    printed: list[str] = field(default_factory=list)
    apart: str = ""
    ours: list[str] = field(default_factory=list)

    @property
    def is_command(self) -> bool:
        return self.line.startswith((COMMAND, UNORDERED))

    @property
    def expected(self) -> list[str]:
        """What our command has to print."""
        return self.ours if self.apart else self.printed

    def words(self, bootstrap: str, directory: Path) -> list[str]:
        """The command line, with what stands in the place of BROKER and DIR."""
        text = self.line.removeprefix(UNORDERED).removeprefix(COMMAND).replace("BROKER", bootstrap).replace("DIR", str(directory))
        return shlex.split(text)

    def input_bytes(self) -> bytes:
        return "".join(f"{line}\n" for line in self.standard_input).encode()


@dataclass(frozen=True, slots=True)
class Printed:
    """What a command printed."""

    output: str
    errors: str
    exit_code: int

    def lines(self, directory: Path, *, is_ordered: bool) -> list[str]:
        """As a transcript has it."""
        output = list(_told(self.output.replace(_TOOL_SERVER_OUTPUT, ""), directory))
        errors = [f"! {line}" for line in _told(self.errors, directory) if line != EMPTY_LINE and line not in _TOOL_SERVER]
        return [*(output if is_ordered else sorted(output)), *errors, *([f"exit {self.exit_code}"] if self.exit_code else [])]


def read_steps(text: str) -> list[Step]:
    """The steps of a transcript."""
    steps: list[Step] = []
    before: list[str] = []
    for line in text.splitlines():
        if line.startswith((COMMAND, UNORDERED, *DIRECTIVES)):
            steps.append(Step(line, before))
            before = []
        elif line.startswith("#") or (not line and not before):
            before.append(line)
        elif line.startswith(INPUT) or line == INPUT.strip():
            steps[-1].standard_input.append(line[len(INPUT) :])
        elif line.startswith(APART):
            steps[-1].apart = line
        elif line.startswith(OURS):
            steps[-1].ours.append(line.removeprefix(OURS))
        elif line:
            steps[-1].printed.append(line)
    return steps


def written(steps: Sequence[Step]) -> str:
    """The text of a transcript."""
    return "\n".join(line for step in steps for line in _lines_of(step)).strip("\n") + "\n"


def _lines_of(step: Step) -> Iterator[str]:
    yield from [""] if step.is_command or step.before else []
    yield from (line for line in step.before if line)
    yield step.line
    yield from (f"{INPUT}{line}".rstrip() for line in step.standard_input)
    yield from step.printed
    yield from [step.apart] if step.apart else []
    yield from (f"{OURS}{line}" for line in step.ours)


def _told(text: str, directory: Path) -> Iterator[str]:
    for line in text.splitlines():
        if _OPTION_TABLE.match(line):
            return
        if (
            not _LOG_LINE.match(line)
            and not _EXCEPTION.match(line)
            and not line.startswith((*_HELP_LINES, _ADVERTISEMENT))
            and _DEPRECATED not in line
        ):
            yield _without_what_differs(line.replace(str(directory), "DIR")) or EMPTY_LINE


def _without_what_differs(line: str) -> str:
    line = _ADDRESS.sub("ADDRESS", line)
    line = _LONG_ID.sub("ID", line)
    line = _SHORT_ID.sub("ID", line)
    line = _DIRECTORIES.sub("any", line)
    line = _DIRECTORY.sub("DIRECTORY", _SIZE.sub("N", _LENGTH.sub("N", line)))
    line = _SETTINGS.sub(lambda found: ",".join(sorted(found.group().split(","))), line)
    line = _MOMENT.sub(lambda found: "NOW" if abs(int(found.group()) - time.time() * 1000) < _DAY_MS else found.group(), line)
    # Trailing blanks are told by a mark: editors take them away, and a script may count on them.
    return re.sub(r"[ \t]+$", lambda found: found.group().replace("\t", "\\t").replace(" ", "\\s"), line)
