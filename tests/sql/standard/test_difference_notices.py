"""Each generated expression whose result in ksqlDB's dialect differs from PostgreSQL's gets a notice."""

from types import SimpleNamespace

from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.serving.postgres.differences import difference_notices
from tests.sampling import random_seed
from tests.sql.standard.comparison import Comparison


class WithoutNotice(Comparison):
    def _note(self, group, outcome, text="", detail=""):
        sources = {"T": SimpleNamespace(visible_columns=self.columns)}
        if outcome == "differs" and difference_notices(parse_statement(f"SELECT {text} AS a FROM t"), sources, text):
            outcome, detail = "noticed", "-"
        super()._note(group, outcome, text, detail)


def test_each_difference_gets_a_notice(oracle):
    comparison = WithoutNotice(oracle, random_seed(), is_standard=False)
    comparison.run(500, 0)

    assert comparison.differences == []
    assert any(counts["noticed"] for counts in comparison.counts.values())
