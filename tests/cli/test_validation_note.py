"""A command that enables schema id validation states that payloads are not checked."""

from tests.support.node_in_process import NodeInProcess
from tests.support.shell_line import run_line


def test_note_is_printed_only_when_validation_is_enabled(tmp_path):
    (tmp_path / "topics.yaml").write_text("topics:\n  bills: {partitions: 1, config: {confluent.value.schema.validation: true}}\n")
    # A broker contacts the registry only for a produced record.
    with NodeInProcess({"confluent.schema.registry.url": "http://registry.invalid"}) as node:
        for command, has_note in (
            ("topic create orders --set confluent.value.schema.validation=true", True),
            ("topic alter orders --yes --set confluent.key.schema.validation=TRUE", True),
            ("config alter topic orders --yes --set confluent.key.schema.validation=true", True),
            ("topic alter orders --yes --set confluent.key.schema.validation=false", False),
            (f"apply {tmp_path} --yes", True),
            (f"apply {tmp_path} --yes", False),
        ):
            ran = run_line(f"odradek {command} -b 127.0.0.1:{node.port}")
            assert (ran.code, "not payloads" in ran.out + ran.err) == (0, has_note), ran.err
