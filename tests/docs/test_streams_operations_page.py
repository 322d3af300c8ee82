"""docs/reference/streams-operations.md lists every setting and metric. The commands' tests are in tests/cli/streams."""

from pathlib import Path

from odradek.cli.streams import COMMAND
from odradek.config.declaration import INERT, REFUSED
from odradek.streams.query import metrics
from odradek.streams.query.http_format import PARAMETERS
from odradek.streams.runtime.status import State
from odradek.streams.settings import STREAMS_SETTINGS
from tests.docs.guide_text import fragment_with, guide

PAGE = Path(__file__).resolve().parents[2] / "docs" / "reference" / "streams-operations.md"


def settings_rows():
    for setting in STREAMS_SETTINGS.values():
        if setting.effect not in (INERT, REFUSED):
            default = (
                "" if setting.default in (None, "", ()) else f"`{str(setting.default).replace('False', 'false').replace('True', 'true')}`"
            )
            yield f"| `{setting.name}` | {default} | {setting.doc} |"


def test_the_page_has_a_current_row_for_each_setting():
    lines = PAGE.read_text(encoding="utf-8").splitlines()
    assert [row for row in settings_rows() if row not in lines] == []


def test_the_page_names_each_metric_and_query_parameter():
    page = PAGE.read_text(encoding="utf-8")
    names = [metric.name.removeprefix(f"{metrics.PREFIX}_") for metric, _ in metrics.families(State.RUNNING, [])]
    assert [name for name in (*names, *PARAMETERS) if f"`{name}`" not in page] == []


def test_the_guide_shows_the_help_examples_that_the_command_tests_run():
    for verb in ("run", "query", "reset"):
        shown = fragment_with(guide("streams-operations.md"), f"odradek streams {verb}")
        assert shown.strip() in COMMAND.verbs[verb].examples
