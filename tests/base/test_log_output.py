"""Log lines on a pipe: written in order, waited for by nobody, and counted where they are lost."""

from __future__ import annotations

import logging
import os
import re
import threading
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from odradek.base.log_output import BACKLOG_BYTES_MAX, LogOutput

LOSS = re.compile(r"WARNING log lines were dropped here because the output was not being read lines=(\d+)")


class Formatter(logging.Formatter):
    """The sentence, and of a loss how many lines it was."""

    def format(self, record: logging.LogRecord) -> str:
        return f"WARNING {record.getMessage()} lines={record.lines}" if hasattr(record, "lines") else record.getMessage()


@dataclass
class Piped:
    """A log whose lines go into a pipe that the test reads when it likes."""

    output: LogOutput
    reading: int
    writing: int

    def log(self, text: str) -> None:
        self.output.handle(logging.makeLogRecord({"msg": text}))

    def read_to_the_end(self) -> list[str]:
        """Every line, once the writer has closed its end."""
        gathered = []

        def read() -> None:
            while data := os.read(self.reading, 1 << 16):
                gathered.append(data)

        reader = threading.Thread(target=read)
        reader.start()
        while self.output._writer is not None:
            self.output.flush()
        os.close(self.writing)
        self.writing = -1
        reader.join()
        return b"".join(gathered).decode().splitlines()


@pytest.fixture
def piped() -> Iterator[Piped]:
    reading, writing = os.pipe()
    output = LogOutput(writing)
    output.setFormatter(Formatter())
    pipe = Piped(output, reading, writing)
    yield pipe
    os.close(reading)
    if pipe.writing >= 0:
        os.close(pipe.writing)


def test_line_is_in_the_pipe_when_the_call_returns(piped: Piped) -> None:
    piped.log("became leader")
    assert os.read(piped.reading, 100) == b"became leader\n"


def test_lines_that_a_slow_reader_takes_later_are_whole_and_in_order(piped: Piped) -> None:
    lines = [f"{number} " + "x" * 5000 for number in range(40)]
    for line in lines:
        piped.log(line)
    assert piped.read_to_the_end() == lines


def test_lines_that_nobody_takes_are_counted_and_dropped(piped: Piped) -> None:
    """The calls return although nobody reads; who reads then finds out how many lines are missing, at their place."""
    lines = [f"{number} " + "x" * 1000 for number in range(2 * BACKLOG_BYTES_MAX // 1000)]
    for line in lines:
        piped.log(line)

    read = piped.read_to_the_end()

    loss = LOSS.fullmatch(read[-1])
    assert loss is not None
    assert read[:-1] == lines[: len(lines) - int(loss[1])]
    assert len(read) > BACKLOG_BYTES_MAX // 1100


def test_log_goes_on_after_its_reader_has_left(piped: Piped) -> None:
    os.close(piped.reading)
    piped.log("nobody hears this")
    piped.log("nor this")
    assert piped.output._writer is None
    piped.reading = os.open(os.devnull, os.O_RDONLY)
