"""No code decides anything from the text of one of our own errors. Give the error a class, a field or a SQLSTATE instead.

This finds the usual forms: `in`, `==`, `startswith` and regular expressions on `error.message`, `error.hint`, `finding.what`,
`response["message"]`, `cause.message(...)` or `str(error)`.
"""

import ast
import re
from pathlib import Path

import pytest

import odradek

SOURCE = Path(odradek.__file__).parent
# The files and folders that read error texts, and whose texts those are.
ALLOWED = {
    "cli/connect/offsets.py": "Kafka Connect, whose REST API has only a status and a message",
    "cli/doctor/port_inspection.py": "OpenSSL",
    "client/admin/any_type.py": "Kafka, whose protocol has only a code and a message",
    "client/streams_group/heartbeats.py": "Kafka, whose protocol has only a code and a message",
    "connect/cdc/mysql/source.py": "MySQL",
    "connect/connectors/": "the systems that connectors read and write",
    "connect/databases/connecting.py": "database drivers",
    "rest/call.py": "msgspec",
    "rest/produce/formats.py": "protobuf",
    "rest/produce/sending.py": "Confluent's broker, whose protocol has only a code and a message",
    "sql/client/missing_routes.py": "ksqlDB, whose error code for a missing route has other causes too",
    "sql/engines/adhoc/execution.py": "DuckDB",
    "sql/sqlstates.py": "Python",
    "sql/testing/scripts.py": "those that a user's test expects",
    "streams/backends/rocksdb.py": "RocksDB",
    "streams/errors.py": "Python",
}
ERROR_NAME = re.compile(r"error|exception|failure|problem|refusal|rejection|cause")
MENTIONS_TEXT = re.compile(rf"\.(message|error_message|hint|what)\b|\[\"message\"]|(str|repr)\([\w.\"(]*({ERROR_NAME.pattern})")


def is_error_text(node, variables):
    match node:
        case ast.Attribute(attr="message" | "error_message" | "hint") | ast.Subscript(_, ast.Constant("message")):
            return True
        case ast.Attribute(ast.Name(name), "what"):
            return name == "finding" or ERROR_NAME.search(name) is not None
        case ast.Call(func=ast.Attribute(attr="message")):
            return True
        case ast.Call(func=ast.Name("str" | "repr"), args=[argument]):
            return ERROR_NAME.search(ast.unparse(argument)) is not None
        case ast.Name(name):
            return name in variables
        case ast.Subscript(value) | ast.Call(func=ast.Attribute(value, "lower" | "upper" | "strip" | "partition")):
            return is_error_text(value, variables)
        case ast.IfExp(_, first, second):
            return is_error_text(first, variables) or is_error_text(second, variables)
    return False


def inspected_values(node):
    match node:
        case ast.Compare(_, [ast.In() | ast.NotIn()], [value]):
            return [value]
        case ast.Compare(value, [ast.Eq() | ast.NotEq()], [ast.Constant(str()) | ast.JoinedStr()]):
            return [value]
        case ast.Compare(_, [ast.Eq()], [ast.Call(func=ast.Attribute(attr="message")) | ast.Name() as value]):
            return [value]
        case ast.Call(func=ast.Attribute(value, "startswith" | "endswith")):
            return [value]
        case ast.Call(func=ast.Attribute(_, "match" | "fullmatch" | "search" | "findall"), args=arguments):
            return arguments
    return []


def lines_that_branch(source):
    lines = set()
    for function in ast.walk(ast.parse(source)):
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            nodes = list(ast.walk(function))
            copies = [node for node in nodes if isinstance(node, ast.Assign) and is_error_text(node.value, ())]
            variables = {ast.unparse(node.targets[0]) for node in copies}
            lines.update(node.lineno for node in nodes if any(is_error_text(value, variables) for value in inspected_values(node)))
    return sorted(lines)


@pytest.mark.parametrize(
    "statement",
    [
        'return "BYTES" in error.message',
        'return str(error).lower().startswith("there is no")',
        'text = error.hint; return text == "Drop it."',
        'return "unknown" in warning["message"]',
        "return TOPIC in finding.what",
        "return text == Cause.DELETED.message(topic)",
        "deleted = Cause.DELETED.message(topic); return text == deleted",
        "return PATTERN.search(error.message[:100])",
    ],
)
def test_check_finds_a_branch_on_an_error_text(statement):
    assert lines_that_branch(f"def decide(error):\n    {statement}") == [2]


def test_only_the_listed_files_read_error_texts():
    sources = {path.relative_to(SOURCE).as_posix(): path.read_text() for path in SOURCE.rglob("*.py")}
    candidates = {name: source for name, source in sources.items() if not name.startswith("protocol/") and MENTIONS_TEXT.search(source)}
    found = {name: lines for name, source in candidates.items() if (lines := lines_that_branch(source))}
    assert {name: lines for name, lines in found.items() if not name.startswith(tuple(ALLOWED))} == {}
    assert [allowed for allowed in ALLOWED if not any(name.startswith(allowed) for name in found)] == []
