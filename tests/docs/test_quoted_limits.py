"""The limits that a page quotes equal the constants in the code."""

import pytest

from odradek.sql.engines.columnar.space import COPIES_MAX
from odradek.sql.serving.reads.client_queries import _SYNTAX_TREES_MAX
from odradek.sql.serving.reads.plans import PLAN_SIZE_MAX, PLANS_MAX, SIZE_MAX
from odradek.sql.serving.sessions.engine import _INDEX_WAIT_S
from tests.docs.guide_text import guide

QUOTES = {
    "plans": ("reference/sql-queries.md", f"keeps up to {PLANS_MAX} plans"),
    "plan-sizes": ("reference/sql-queries.md", f"about {SIZE_MAX:,} characters of translated SQL in all and {PLAN_SIZE_MAX:,} in one"),
    "syntax-trees": ("reference/sql-queries.md", f"the syntax trees of {_SYNTAX_TREES_MAX} short queries"),
    "view-copies": ("reference/sql-queries.md", f"views with state stores**, up to {COPIES_MAX},"),
    "index-wait": ("reference/views.md", f"`CREATE INDEX` waits up to {_INDEX_WAIT_S:g} seconds"),
}


@pytest.mark.parametrize(("page", "quote"), QUOTES.values(), ids=QUOTES)
def test_page_quotes_the_constant(page, quote):
    assert quote in " ".join(guide(page).split())
