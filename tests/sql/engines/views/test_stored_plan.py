"""A view runs from its stored plan. The other tests of views also run theirs after a round trip."""

import base64
import json
import typing
import zlib

import pytest

from odradek.sql.engines.views.plan import Step
from odradek.sql.engines.views.stored_plan import CLASSES, dump_plan, load_plan, stored_fields
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax import expressions, queries
from tests.sql.engines.views.circuits import plan_of


def subclasses(cls):
    return {cls}.union(*map(subclasses, cls.__subclasses__()))


def classes_in(annotation):
    if arguments := typing.get_args(annotation):
        return set().union(*map(classes_in, arguments))
    return {annotation} if isinstance(annotation, type) and annotation.__module__.startswith("odradek") else set()


def edited(stored, old, new):
    text = zlib.decompress(base64.b64decode(stored["objects"]))
    assert old in text
    return stored | {"objects": base64.b64encode(zlib.compress(text.replace(old, new))).decode()}


def test_every_class_of_a_plan_can_be_stored():
    # Binding replaces the nodes of `queries`, and a view has no parameters.
    needed = {one for one in subclasses(Step) | subclasses(expressions.Expression) if one.__module__ != queries.__name__}
    for cls in CLASSES.values():
        annotations = typing.get_type_hints(cls)
        needed = needed.union(*(classes_in(annotations[name]) for name in stored_fields(cls)))
    assert needed - set(CLASSES.values()) == {expressions.Expression, expressions.Parameter}


def test_literals_are_stored_exactly():
    plan = plan_of("SELECT f * -0e0, f + 1e-320, d + 1.10, t || '\ud83d\0é', x + 9223372036854775807 FROM s")
    loaded = load_plan(json.loads(json.dumps(dump_plan(plan), allow_nan=False)))
    stages = loaded.steps[-1].inputs[0].flows[0].stages
    values = [node.value for stage in stages for node in expressions.walk(stage.expression) if isinstance(node, expressions.Literal)]
    assert repr(values) == r"[-0.0, 1e-320, Decimal('1.10'), '\ud83d\x00é', 9223372036854775807]"


def test_a_missing_field_gets_its_default():
    plan = plan_of("SELECT COUNT(x) FROM s")
    assert load_plan(edited(dump_plan(plan), b', "distinct": false', b"")).steps[1].calls == plan.steps[1].calls


@pytest.mark.parametrize("name", [b'"AggregateStep"', b'"is_total"', b'"frozenset"'])
def test_a_plan_of_a_later_release_is_rejected(name):
    stored = dump_plan(plan_of("SELECT COUNT(x) FROM s"))
    for later in (edited(stored, name, b'"later"'), stored | {"version": 99}):
        with pytest.raises(SqlError, match="upgrade this server"):
            load_plan(later)
