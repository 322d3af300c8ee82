"""Structured logging: each event is one lower-case message plus named fields.

Callers write `log.info("became leader", extra={"partition": partition, "leader_epoch": epoch})`, and this module formats it for stderr.
`human` appends the fields as `name=value`; `json` writes one object per line with the time in UTC. Both keep an event on one line, so that
a value with a line break cannot forge an entry.

An application formats the libraries' records with its own `logging` set-up, which does not print fields. `show_fields` therefore adds them
to the message text.

Levels use Kafka's names, because `kafka-configs --entity-type broker-loggers` reads and sets them at run time. Loggers are named after
their module or their package (`odradek.client`). Only `cli` calls `configure`; all other code uses `logging`.
"""

from __future__ import annotations

import json
import logging
import time
from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import Final, TextIO, final

from odradek.base.log_output import LogOutput

ROOT_LOGGER_NAME: Final = "odradek"
TRACE: Final = 5

# Maps Kafka's level names, most verbose first, to the standard library's levels.
LEVEL_BY_NAME: Final[Mapping[str, int]] = {
    "TRACE": TRACE,
    "DEBUG": logging.DEBUG,
    "INFO": logging.INFO,
    "WARN": logging.WARNING,
    "ERROR": logging.ERROR,
    "FATAL": logging.CRITICAL,
}
# The standard attributes of a log record. Any other attribute came from `extra`.
_OWN_ATTRIBUTES: Final = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}


class LogFormat(StrEnum):
    """The output format of log lines."""

    HUMAN = "human"
    JSON = "json"


def configure(stream: TextIO, log_format: LogFormat, level_name: str) -> None:
    """Send every event of this project at `level_name` or above to `stream`; replaces what an earlier call set up."""
    formatter = JsonFormatter() if log_format is LogFormat.JSON else HumanFormatter()
    handler = _handler_for(stream)
    handler.setFormatter(formatter)
    root = logging.getLogger(ROOT_LOGGER_NAME)
    root.handlers[:] = [handler]
    root.propagate = False
    root.setLevel(LEVEL_BY_NAME[level_name])
    # A log line that cannot be written (a closed pipe, a full disk) must not print a traceback for each event.
    logging.raiseExceptions = False
    # Other libraries, asyncio in particular, would otherwise log through a handler that blocks.
    logging.lastResort = handler


def _handler_for(stream: TextIO) -> logging.Handler:
    try:
        return LogOutput(stream.fileno())
    except OSError:
        # An in-memory stream has no descriptor.
        return logging.StreamHandler(stream)


def level_by_logger() -> dict[str, str]:
    """Return the effective level, by Kafka's name, of the `odradek` logger and every existing logger below it."""
    names = [ROOT_LOGGER_NAME, *(name for name in logging.Logger.manager.loggerDict if name.startswith(f"{ROOT_LOGGER_NAME}."))]
    return {name: level_name(logging.getLogger(name).getEffectiveLevel()) for name in sorted(names)}


def set_level(logger_name: str, name_of_level: str | None) -> None:
    """Set a logger's level at run time. None makes it inherit its parent's level.

    Raises:
        KeyError: `name_of_level` is not in `LEVEL_BY_NAME`.
    """
    logging.getLogger(logger_name).setLevel(logging.NOTSET if name_of_level is None else LEVEL_BY_NAME[name_of_level])


def level_name(level: int) -> str:
    """Return Kafka's name for a standard library level. An intermediate level gets the name of the next more verbose one."""
    return next((name for name, bound in reversed(list(LEVEL_BY_NAME.items())) if level >= bound), "TRACE")


def fields_of(record: logging.LogRecord) -> dict[str, object]:
    """Return the `extra` fields in their original order."""
    return {name: value for name, value in vars(record).items() if name not in _OWN_ATTRIBUTES}


@final
class _MessageWithFields(str):
    """Equals the plain message, so that tools can still group records by `msg`. `LogRecord.getMessage` formats its `str()`."""

    suffix = ""

    def __str__(self) -> str:
        return self + self.suffix


def show_fields(record: logging.LogRecord) -> bool:
    """A filter that makes `record.getMessage()` end with the record's fields, as `name=value`. It drops no record."""
    if type(record.msg) is not str:
        return True
    # The application's record factory may add attributes to every record.
    common = vars(logging.makeLogRecord({}))
    suffix = "".join(f" {name}={_human_value(value)}" for name, value in fields_of(record).items() if name not in common)
    if suffix:
        message = _MessageWithFields(record.msg)
        message.suffix = suffix.replace("%", "%%") if record.args else suffix
        record.msg = message
    return True


def show_fields_of(*logger_names: str) -> None:
    """Apply `show_fields` to these loggers. Python does not apply a logger's filter to its children."""
    for name in logger_names:
        logging.getLogger(name).addFilter(show_fields)


def plain_message(record: logging.LogRecord) -> str:
    """Return the record's message without the fields that `show_fields` adds."""
    if not isinstance(record.msg, _MessageWithFields):
        return record.getMessage()
    template = str.__str__(record.msg)
    return template % record.args if record.args else template


def _moment(record: logging.LogRecord, form: str, in_zone: Callable[[float], time.struct_time]) -> str:
    """Format the time with milliseconds. `datetime` is imported lazily, which would fail when descriptors have run out."""
    seconds, microseconds = divmod(round(record.created * 1_000_000), 1_000_000)
    return f"{time.strftime(form, in_zone(seconds))}.{microseconds // 1000:03d}"


class HumanFormatter(logging.Formatter):
    """`12:30:01.250 INFO  became leader partition=orders-0 leader_epoch=3`, in local time. A traceback follows on extra lines."""

    def format(self, record: logging.LogRecord) -> str:
        words = [
            _moment(record, "%H:%M:%S", time.localtime),
            f"{level_name(record.levelno):<5}",
            _on_one_line(plain_message(record)),
            *(f"{name}={_human_value(value)}" for name, value in fields_of(record).items()),
        ]
        line = " ".join(words)
        return f"{line}\n{self.formatException(record.exc_info)}" if record.exc_info else line


class JsonFormatter(logging.Formatter):
    """One JSON object per line: `time` (UTC), `level`, `logger`, `message`, then the fields."""

    def format(self, record: logging.LogRecord) -> str:
        moment = _moment(record, "%Y-%m-%dT%H:%M:%S", time.gmtime) + "Z"
        event: dict[str, object] = {
            "time": moment,
            "level": level_name(record.levelno),
            "logger": record.name,
            "message": plain_message(record),
            **fields_of(record),
        }
        if record.exc_info:
            event["traceback"] = self.formatException(record.exc_info)
        return json.dumps(event, default=str, ensure_ascii=False)


def _human_value(value: object) -> str:
    text = _on_one_line(str(value))
    return json.dumps(text, ensure_ascii=False) if not text or " " in text or "=" in text or '"' in text else text


def _on_one_line(text: str) -> str:
    return text if text.isprintable() else "".join(c if c.isprintable() else c.encode("unicode_escape").decode("ascii") for c in text)
