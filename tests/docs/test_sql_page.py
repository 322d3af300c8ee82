"""What the SQL pages show without a server. test_database_page.py runs their commands."""

import re

from odradek.config.declaration import INERT, REFUSED
from odradek.config.value_text import given_text
from odradek.sql.runtime.server.settings import OVERRIDABLE, SQL_SETTINGS
from odradek.sql.testing.scripts import run_file
from tests.docs.code_blocks import DOCS, code_blocks

PAGE = (DOCS / "reference/sql.md").read_text(encoding="utf-8")


def settings_rows():
    for setting in SQL_SETTINGS.values():
        if setting.effect not in (INERT, REFUSED):
            default = "" if setting.default in (None, "", ()) else f"`{given_text(setting.name, setting.default)}`"
            default = "internal topics" if setting.name.endswith(".topics") else default
            yield f"| `{setting.name}`{' *' if setting.name in OVERRIDABLE else ''} | {default} | {setting.doc} |"


def test_the_page_has_a_current_row_for_each_setting():
    assert [row for row in settings_rows() if row not in PAGE.splitlines()] == []


def test_view_and_persistent_query_differ_as_the_guide_shows(tmp_path):
    script = tmp_path / "choosing.sql"
    script.write_text("".join(code_blocks("choosing.md", "sql")))

    assert [outcome.failure for outcome in run_file(script)] == [None]


def test_dbt_guide_shows_the_project_that_the_recipe_builds():
    project = DOCS.parent / "examples/dbt"
    sources, settings, profiles, _ = code_blocks("dbt.md", "yaml")

    assert code_blocks("dbt.md", "sql") == [(project / "models/order_counts.sql").read_text()]
    assert (project / "models/schema.yml").read_text().startswith(sources)
    assert settings == (project / "dbt_project.yml").read_text()
    assert profiles == (project / "profiles.yml").read_text()
    versions = re.findall(r"dbt-\w+==\S+", (DOCS / "dbt.md").read_text(encoding="utf-8"))
    assert set(versions) <= set((project / "requirements.txt").read_text().split())
