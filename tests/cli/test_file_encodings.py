"""Every command reports a file in another encoding than UTF-8, with its name and line."""

import pytest

from odradek.cli.main import main
from odradek.toolkit.files.text_file import read_text

PROPERTIES = "# 5 €\nclient.id=5 €\n"
JSON = '{\n"name": "5 €"}\n'
# The file's name, its text with a euro sign in line 2, and a command that reads it.
CASES = [
    ("rows.csv", "price\n5 €\n", "produce prices {file} -b {bootstrap}"),
    ("rows.jsonl", JSON, "produce prices {file} -b {bootstrap}"),
    ("rows.txt", JSON, "produce prices {file} -b {bootstrap}"),
    ("server.properties", PROPERTIES, "storage info --config {file}"),
    ("client.properties", PROPERTIES, "kafka-topics --list --bootstrap-server {bootstrap} --command-config {file}"),
    ("sink.properties", PROPERTIES, "connect try {file} -b {bootstrap}"),
    ("sink.json", JSON, "connect try {file} -b {bootstrap}"),
    ("password", "a\n5 €\n", "user create anna --password-file {file} -b {bootstrap}"),
    ("order.avsc", JSON, "schema diff {file} {file}"),
    ("topics.yaml", "topics:\n  # 5 €\n", "apply {folder} --check -b {bootstrap}"),
    ("prices.sql", "--\n-- 5 €\n", "sql test {file}"),
    ("plan.csv", "prices,0,1\n€,prices,0,1\n", "group reset-offsets readers --from-file {file} --dry-run -b {bootstrap}"),
    ("plan.json", JSON, "kafka-reassign-partitions --verify --reassignment-json-file {file} --bootstrap-server {bootstrap}"),
]


@pytest.mark.parametrize(("name", "text", "command"), CASES, ids=[name for name, _, _ in CASES])
def test_error_names_the_file_its_line_and_the_remedy(name, text, command, kafka, tmp_path, capsys):
    file = tmp_path / name
    arguments = [word.format(file=file, folder=tmp_path, bootstrap=kafka.bootstrap) for word in command.split()]
    for encoding, line in (("cp1252", 2), ("utf-16", 1), ("utf-16-le", 1)):
        file.write_bytes(text.replace("\n", "\r\n").encode(encoding))

        assert main(arguments) != 0

        printed = "".join(capsys.readouterr())
        assert name in printed
        assert f"line {line}" in printed
        assert "is not UTF-8 text" in printed
        assert "save the file as" in printed


def test_raw_lines_are_produced_unchanged(kafka, tmp_path, capsys):
    file, topic = tmp_path / "old.log", kafka.topic("old-log")
    file.write_bytes(b"5 \x80\r\n\0\r\n")

    assert main(["produce", "old-log", str(file), "--format", "raw-lines", "-b", kafka.bootstrap]) == 0

    assert sorted(record.value for record in topic.records()) == [b"\0", b"5 \x80"]


def test_carriage_return_ends_a_line(tmp_path):
    """Otherwise a Protobuf comment would hide the rest of the file."""
    file = tmp_path / "order.proto"
    file.write_bytes(b"// a\rmessage A {}\r\n")

    assert read_text(file, 100, "schema") == "// a\nmessage A {}\n"
