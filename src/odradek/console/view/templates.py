"""The Jinja environment. Everything is escaped, and an undefined name is an error."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from jinja2 import Environment, PackageLoader, StrictUndefined

from odradek.base.sql_labels import sql_label
from odradek.console.errors import Failure
from odradek.console.http.effects import fingerprint
from odradek.console.view import formats
from odradek.console.view.highlighting import highlighted_json
from odradek.health.connectors import connector_condition
from odradek.health.group_names import group_label, is_internal_topic
from odradek.health.relations import relation_condition
from odradek.sql.language.syntax.sql_names import sql_name, sql_relation

_ENVIRONMENT: Final = Environment(
    loader=PackageLoader("odradek.console"),
    autoescape=True,
    undefined=StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
    auto_reload=False,
)
_ENVIRONMENT.filters.update(
    number=formats.number,
    compact=formats.compact,
    size=formats.size,
    duration=formats.duration,
    timestamp=formats.timestamp,
    counted=formats.counted,
    visible=formats.visible,
    text=formats.as_text,
    setting_hint=formats.setting_hint,
    operator_label=formats.operator_label,
    json=highlighted_json,
    fingerprint=fingerprint,
    group_label=group_label,
    connector_condition=connector_condition,
    relation_condition=relation_condition,
    exact_name=formats.exact_name,
    sql_label=sql_label,
    sql_name=sql_name,
    sql_relation=sql_relation,
)
_ENVIRONMENT.tests.update(internal_topic=is_internal_topic, failure=lambda value: type(value) is Failure)


def render(template: str, values: Mapping[str, object]) -> str:
    return _ENVIRONMENT.get_template(template).render(values)
