"""Generated serializers and deserializers. The oracle is the call that the author of each function meant."""

import functools
import itertools
import json
import pickle
import zlib
from types import SimpleNamespace
from unittest.mock import create_autospec

import pytest
from confluent_kafka.serialization import SerializationContext, StringSerializer

from odradek.client import Misuse, called_with
from odradek.client.blocking import Consumer, Producer
from odradek.client.serialization import WouldWait, check_may_wait, deserializing, function_serializer, serializing, without_waiting
from odradek.streams.serdes import Serde, SerdeUse

pytestmark = pytest.mark.filterwarnings("ignore:.*called_with")

NAME_PAIRS = list(itertools.product(["t", "destination", "name", "where"], ["c", "context", "item", "value", "m", "order"]))
VALUES = [{"id": 7}, "thé", "", 0, 3, [], None]
TOPIC_BODIES = {
    serializing: [
        "json.dumps({1}).encode()",
        "CODECS[{0}].dumps({1})",
        "log({0}) or pickle.dumps({1})",
        "None if {1} is None else {0}.encode() + json.dumps({1}).encode()",
        "json.dumps({1}, sort_keys={0}.startswith('o'))",
        "json.dumps(locals()['{1}'])",
    ],
    deserializing: [
        "{1} and json.loads({1})",
        "CODECS[{0}].loads({1} or '[]')",
        "log({0}) or {1}",
        "None if {1} is None else ({0}, json.loads({1}))",
    ],
}
OPTION_BODIES = {
    serializing: ["json.dumps({0})", "json.dumps({0}, default={1})", "json.dumps({0}).encode({1} or 'utf-8')"],
    deserializing: ["json.loads({0})", "json.loads({0}, object_hook={1})", "{0}.decode({1} or 'utf-8')"],
}
CONTEXT_BODIES = {
    serializing: ["json.dumps({0})", "json.dumps([{1}.topic, {0}])", "log({1}) or json.dumps({0})", "CODECS[{1}.topic].dumps({0})"],
    deserializing: ["json.loads({0})", "({1}.topic, json.loads({0}))", "log({1}) or json.loads({0})"],
}
SHAPES = [
    "function = lambda {parameters}: {body}",
    "class Codec:\n def __call__(self, {parameters}): return {body}\nfunction = Codec()",
    "function = functools.partial(lambda bound, {parameters}: {body}, 1)",
    "inner = lambda {parameters}: {body}\nfunction = functools.wraps(inner)(lambda *given: inner(*given))",
]


def generated(name_pairs, signatures, bodies):
    shapes = itertools.cycle(SHAPES)
    for signature, body in itertools.product(signatures, bodies):
        next(shapes)
        for names, shape in zip(name_pairs, shapes, strict=False):
            source = shape.format(parameters=signature.format(*names), body=body.format(*names))
            scope = {"CODECS": {"orders": json}, "log": lambda subject: str(subject)[:0]}
            scope.update(json=json, pickle=pickle, zlib=zlib, functools=functools)
            exec(source, scope)
            yield source, scope["function"]


def differences(adapt, functions, meant):
    values = VALUES if adapt is serializing else [None if value is None else json.dumps(value).encode() for value in VALUES]
    found = []
    for (source, function), first in itertools.product(functions, values):
        records = [first, values[0], None]
        try:
            call = adapt(function, is_key=False)
            results = [call("orders", data, []) for data in records]
        except Exception as error:
            results = error
        if results != [meant(function, data) for data in records]:
            found.append((source, first, results))
    return found


@pytest.mark.parametrize("adapt", [serializing, deserializing])
def test_function_of_topic_and_data_works_with_other_names(adapt):
    functions = generated(NAME_PAIRS, ["{}, {}", "{}, {}=None", "{}='', {}=None, more=1"], TOPIC_BODIES[adapt])
    found = differences(adapt, functions, lambda function, data: function("orders", data))
    # A null stays null until a record has shown the form.
    assert [(source, results) for source, first, results in found if first is not None or results[0] is not None] == []


@pytest.mark.parametrize("adapt", [serializing, deserializing])
def test_function_of_data_and_an_option_works_with_any_names(adapt):
    names = list(itertools.product(["t", "value", "name", "order"], ["c", "context", "option", "item"]))
    functions = generated(names, ["{}, {}=None"], OPTION_BODIES[adapt])
    found = differences(adapt, functions, lambda function, data: None if data is None else function(data))
    assert found == []


@pytest.mark.parametrize("adapt", [serializing, deserializing])
def test_function_of_data_and_context_works_with_any_names(adapt):
    names = list(itertools.product(["t", "value", "name", "order"], ["c", "context", "ctx"]))
    functions = generated(names, ["{}, {}"], CONTEXT_BODIES[adapt])
    context = SerializationContext("orders", "value")
    assert differences(adapt, functions, lambda function, data: None if data is None else function(data, context))[:5] == []


def joined(first, second=None):
    return f"{first}:{second}"


@pytest.mark.parametrize(("client", "argument"), [(Producer, "value_serializer"), (Consumer, "key_deserializer")])
def test_ambiguous_function_warns_at_construction(kafka, client, argument):
    with pytest.warns(UserWarning, match=rf"{argument} \(joined\) gets the data first.*called_with"):
        client(kafka.bootstrap, **{argument: joined}).close()


def test_function_that_encodes_both_arguments_gets_the_data_first_until_its_form_is_stated():
    assert function_serializer(joined, "value_serializer")("orders", "tea") == "tea:None"
    assert serializing(called_with(joined, "topic", "data"), is_key=False)("orders", "tea", []) == "orders:tea"
    assert serializing(called_with(joined, "data"), is_key=False)("orders", "tea", []) == "tea:None"


def test_streams_accepts_a_stated_form_and_any_names():
    serde = Serde.of(called_with(joined, "topic", "data"), lambda t, c: c.decode().removeprefix(t))
    use = SerdeUse("orders", is_key=False)
    assert serde.decoder(use)(serde.encoder(use)("tea")) == ":tea"


@pytest.mark.parametrize("arguments", [(), ("data", "topic"), ("topic", "data")])
def test_stated_form_must_exist_and_fit(arguments):
    with pytest.raises(Misuse):
        called_with(json.dumps, *arguments)


@pytest.mark.parametrize("function", [lambda t, c: f"{t}:{json.dumps(c)}", lambda to, item=None: item and f"{to}:{json.dumps(item)}"])
def test_invalid_first_record_fails_and_decides_nothing(function):
    call = serializing(function, is_key=False)
    with pytest.raises(TypeError, match="not JSON serializable"):
        call("orders", {1}, [])
    assert call("orders", [1], []) == "orders:[1]"


def test_names_of_a_destination_and_its_item_decide():
    nonces = itertools.count()

    def encrypt(destination, item=None):
        return zlib.compress(json.dumps([next(nonces), destination == "audit", item]).encode())

    assert json.loads(zlib.decompress(serializing(encrypt, is_key=False)("orders", "tea", [])))[1:] == [False, "tea"]


def test_lenient_deserializer_keeps_its_default_for_an_invalid_first_record():
    def parse(raw, default=None):
        try:
            return json.loads(raw)
        except ValueError:
            return default

    call = deserializing(parse, is_key=False)
    assert [call("orders", data, ()) for data in (b"{", b"[1]")] == [None, [1]]


def test_function_that_reads_its_context_is_called_once_per_record():
    calls = []
    call = serializing(lambda value, ctx: calls.append((value, ctx.topic, isinstance(ctx, SerializationContext))), is_key=False)
    call("orders", "tea", [])
    assert calls == [("tea", "orders", True)]


def test_data_that_resembles_a_context_is_encoded():
    call = serializing(lambda t, c: f"{t}:{c.topic}:{c.text}", is_key=False)
    assert call("orders", SimpleNamespace(topic="tea", text="green"), []) == "orders:tea:green"


def test_adapters_that_were_written_for_topic_and_data_work():
    class Adapted(StringSerializer):
        def __call__(self, topic, data):
            return super().__call__(data)

    wrapper = functools.wraps(json.dumps)(lambda topic, data: data.encode())
    injecting = functools.wraps(lambda topic, data, codec: None)(lambda topic, data: data.encode())
    reordering = functools.wraps(lambda value, ctx: value)(lambda topic, data: data.encode())
    for function in (Adapted(), wrapper, reordering, injecting, lambda first, *rest: rest[0].encode()):
        assert serializing(function, is_key=False)("orders", "tea", []) == b"tea"


def test_blocking_request_is_not_a_failed_call():
    call = deserializing(lambda source, raw=None: (source, raw and check_may_wait()), is_key=False)
    with without_waiting(), pytest.raises(WouldWait):
        call("orders", b"tea", ())


@pytest.mark.parametrize("function", [lambda topic, indent=None: json.dumps(topic), lambda topic, ctx: json.dumps(topic)])
def test_data_that_is_called_topic_is_not_replaced_with_the_topic_name(function):
    with pytest.raises(Misuse, match="returned the topic's name"):
        serializing(function, is_key=False)("orders", {"title": "tea"}, [])


def results_of(adapt, function, records):
    call = adapt(function, is_key=False)
    return [call("orders", data, []) for data in records]


@pytest.mark.parametrize(
    "function",
    [
        lambda value, prefix="user:": prefix + value,
        lambda value, version=1: json.dumps({"version": version, "data": value}),
        lambda value, compress=False: zlib.compress(value.encode()) if compress else value,
    ],
)
def test_option_that_changes_the_result_keeps_its_default(function):
    assert results_of(serializing, function, [None, "tea", "cake"]) == [None, function("tea"), function("cake")]


def test_data_can_have_a_default():
    assert results_of(serializing, lambda to, item="none": json.dumps(item, sort_keys=to == "audit"), ["tea"]) == ['"tea"']


@pytest.mark.parametrize("first", ["tea", SimpleNamespace(id=7), None])
@pytest.mark.parametrize(
    "use",
    [vars, lambda ctx: getattr(ctx, "trace", None), lambda ctx: setattr(ctx, "headers", ctx.headers), lambda ctx: setattr(ctx, "seen", 1)],
)
def test_function_can_inspect_and_change_its_context(use, first):
    def encode(value, ctx):
        use(ctx)
        if isinstance(ctx, SerializationContext):
            ctx.headers.append(("type", b"text"))
        return type(value).__name__ + str(value)[:3]

    call = serializing(encode, is_key=False)
    for data in [first, *["cake"] * 25]:
        headers = []
        result = call("orders", data, headers)
        assert (result, len(headers)) == ((None, 0) if data is None else (type(data).__name__ + str(data)[:3], 1))


def test_unknown_first_value_gets_the_default():
    codes = {b"N": "new", b"P": "paid"}
    assert results_of(deserializing, lambda raw, default=None: codes.get(raw, default), [b"?", b"N"]) == [None, "new"]


def test_later_record_corrects_an_assumed_form():
    codes = {b"N": "new", b"P": "paid"}
    assert results_of(deserializing, lambda a, b=None: codes.get(a, b), [b"?", b"N", b"?"])[1:] == ["new", None]


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("default", ["orders", None, "", False, 1])
@pytest.mark.parametrize("first_error", [None, ConnectionError("down"), TypeError("invalid"), KeyError("id")])
def test_function_with_side_effects_gets_each_record_once(default, first_error):
    calls = []

    def upload(value, prefix=default):
        calls.append((value, prefix))
        if value == "bad":
            raise first_error
        return f"{prefix}/{len(calls)}"

    call = serializing(upload, is_key=False)
    if first_error is not None:
        with pytest.raises(type(first_error)):
            call("orders", "bad", [])
        assert calls.pop() == ("bad", default)
    assert [call("orders", data, []) for data in (None, {"id": 1}, "tea")] == [None, f"{default}/1", f"{default}/2"]
    assert calls == [({"id": 1}, default), ("tea", default)]


def test_result_that_contains_the_topic_causes_no_further_call():
    calls = []
    assert results_of(serializing, lambda t, v: calls.append(v) or f"{t}/{len(calls)}", ["tea", "cake"]) == ["orders/1", "orders/2"]


def test_autospecced_mock_gets_each_record_once():
    function = create_autospec(lambda value, indent=None: b"", return_value=b"tea")
    assert results_of(serializing, function, [1]) == [b"tea"]
    function.assert_called_once_with(1)


@pytest.mark.parametrize("default", [False, None])
def test_invalid_first_record_does_not_make_a_flag_the_data(default):
    def encode(value, compress=default):
        return zlib.compress(json.dumps(value).encode()) if compress else json.dumps(value)

    call = serializing(encode, is_key=False)
    with pytest.raises(TypeError, match="not JSON serializable"):
        call("orders", {1}, [])
    assert call("orders", [1], []) == "[1]"


@pytest.mark.parametrize(
    "function",
    [
        lambda raw, keep=False: {b"true": 1}.get(raw, raw if keep else None),
        lambda raw, default=None: {b"true": 1}.get(raw, default or {}),
        lambda raw, source="kafka": (source, {b"true": 1}.get(raw)),
        lambda raw, encoding="utf-8": raw.decode(encoding) == "true",
    ],
)
@pytest.mark.parametrize("first", [b"", b"bad"])
def test_unusual_first_record_does_not_make_an_option_the_data(function, first):
    assert results_of(deserializing, function, [first, b"true"]) == [function(first), function(b"true")]
