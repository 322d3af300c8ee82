"""A stored view keeps the functions of its creation, because it removes a row by evaluating it again."""

from dataclasses import replace

import pytest

from odradek.sql import scalar_function
from odradek.sql.engines.views.stored_plan import dump_plan, load_plan
from odradek.sql.errors import SqlError
from odradek.sql.language.functions.standard.revisions import FIRST_REVISION, LATEST_REVISION
from tests.sql.engines.views import circuits
from tests.sql.engines.views.circuits import RunningView, plan_of
from tests.sql.standard.test_views import standard


def result_of(view, text):
    view.send("s", 1, {"T": text})
    ((value,),) = view.rows()
    return value


@pytest.mark.parametrize(
    ("expression", "text", "first", "latest"),
    [
        ("t::jsonb::text", '"\\u0000"', '"\\u0000"', None),
        ("t::json ->> 0", '["\\u0000"]', "\0", None),
        ("t::date::text", "Jan 8, 1999", None, "1999-01-08"),
        ("to_char(t::int, '9')", "10", None, " #"),
        (r"regexp_substr(t, '\mü\w')", "tür übel", None, "üb"),
        ("to_date(t, 'Month')::text", "March", None, "0001-03-01 BC"),
        ("format(t, 'A')", "%I", None, '"A"'),
    ],
)
def test_stored_view_keeps_the_results_of_its_revision(monkeypatch, expression, text, first, latest):
    query = f"SELECT {expression} FROM s"
    assert result_of(RunningView(query, 1, functions=standard()), text) == latest

    stored = plan_of(query, standard().with_settings({}, FIRST_REVISION))
    monkeypatch.setattr(circuits, "plan_of", lambda *_, **__: stored)
    assert result_of(RunningView(query, 1, functions=standard()), text) == first


def test_plan_of_a_later_revision_is_rejected():
    plan = replace(plan_of("SELECT t FROM s", standard()), function_revision=LATEST_REVISION + 1)
    with pytest.raises(SqlError, match="upgrade this server"):
        load_plan(dump_plan(plan))


def test_user_function_keeps_a_name_that_a_later_revision_defines():
    @scalar_function
    def quote_ident(text: str) -> str:
        return f"[{text}]"

    functions = standard()
    functions.add(quote_ident)
    assert functions.get("quote_ident").path != "internal"
