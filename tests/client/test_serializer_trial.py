"""Generated serializers and deserializers. The oracle is the call that the author of each function meant."""

import functools
import itertools
import json
import pickle
import zlib
from types import SimpleNamespace

import pytest
from confluent_kafka.serialization import SerializationContext, StringSerializer

from odradek.client import Misuse, TopicPartition, called_with
from odradek.client.blocking import Consumer, Producer
from odradek.client.serialization import WouldWait, check_may_wait, deserializing, function_serializer, serializing, without_waiting
from odradek.streams.serdes import Serde, SerdeUse

NAMES = ["t", "c", "ctx", "context", "destination", "item", "value", "m", "name"]
VALUES = [{"id": 7}, "thé", "", 0, 3, [], None]
TOPIC_BODIES = {
    serializing: [
        "json.dumps({1}).encode()",
        "CODECS[{0}].dumps({1})",
        "log({0}) or pickle.dumps({1})",
        "log({0}) or zlib.compress(repr({1}).encode())",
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
def test_function_of_topic_and_data_works_with_any_names(adapt):
    functions = generated(list(itertools.permutations(NAMES, 2)), ["{}, {}", "{}, {}=None", "{}='', {}=None, more=1"], TOPIC_BODIES[adapt])
    assert differences(adapt, functions, lambda function, data: function("orders", data))[:5] == []


@pytest.mark.parametrize("adapt", [serializing, deserializing])
def test_function_of_data_and_an_option_works_with_any_names(adapt):
    names = list(itertools.product(["t", "value", "name", "order"], ["c", "context", "option", "item"]))
    functions = generated(names, ["{}, {}=None"], OPTION_BODIES[adapt])
    found = differences(adapt, functions, lambda function, data: None if data is None else function(data))
    # An empty first record is also valid as this option, so both calls work. That record fails, and a later one decides.
    undecidable = [case for case in found if "or 'utf-8'" in case[0] and case[1] in ("", 0, []) and isinstance(case[2], Misuse)]
    assert found == undecidable


@pytest.mark.parametrize("adapt", [serializing, deserializing])
def test_function_of_data_and_context_works_with_any_names(adapt):
    names = list(itertools.product(["t", "value", "name", "order"], ["c", "context", "ctx"]))
    functions = generated(names, ["{}, {}"], CONTEXT_BODIES[adapt])
    context = SerializationContext("orders", "value")
    assert differences(adapt, functions, lambda function, data: None if data is None else function(data, context))[:5] == []


def joined(first, second=None):
    return f"{first}:{second}"


@pytest.mark.parametrize("data", ["tea", None])
def test_function_that_encodes_both_arguments_fails_until_its_form_is_stated(data):
    with pytest.raises(Misuse, match=r"value_serializer accepts the data as its first and as its second .*called_with"):
        function_serializer(joined, "value_serializer")("orders", data)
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


def test_result_that_differs_in_every_call_is_no_evidence():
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


def test_blocking_request_interrupts_the_trial():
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
def test_option_that_changes_the_result_keeps_its_default_with_a_warning(function, caplog):
    assert results_of(serializing, function, [None, "tea", "cake"]) == [None, function("tea"), function("cake")]
    assert caplog.text.count("value_serializer gets the data as its first argument") == 1


def test_default_of_an_option_does_not_overrule_the_trial():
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


def test_later_record_corrects_an_assumed_form(caplog):
    codes = {b"N": "new", b"P": "paid"}
    assert results_of(deserializing, lambda a, b=None: codes.get(a, b), [b"?", b"N", b"?"])[1:] == ["new", None]
    assert "form is uncertain" in caplog.text


def test_trial_of_a_function_with_state_warns(caplog):
    numbers = itertools.count()
    results_of(serializing, lambda value, encoding="utf-8": json.dumps(value).encode(encoding), ["tea"])
    assert caplog.text == ""
    results_of(serializing, lambda value, encoding="utf-8": json.dumps([next(numbers), value]).encode(encoding), ["tea"])
    assert "may have changed a function's state" in caplog.text


def test_unknown_form_is_not_an_unreadable_record(kafka, topic):
    with Producer(kafka.bootstrap) as producer:
        producer.send(topic, "tea", partition=0)
    with Consumer(kafka.bootstrap, {"auto.offset.reset": "earliest"}, value_deserializer=joined) as consumer:
        consumer.assign([TopicPartition(topic, 0)])
        for _ in range(2):
            with pytest.raises(Misuse, match="called_with"):
                consumer.get(timeout_s=30)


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


def test_invalid_first_record_does_not_rule_out_the_topic(caplog):
    call = deserializing(lambda source, raw=None: {"deleted": source} if raw is None else json.loads(raw), is_key=False)
    call("orders", b"bad", ())
    assert "form is uncertain" in caplog.text
    with pytest.raises(Misuse):
        call("orders", b"[1]", ())


def test_function_that_hashes_both_arguments_gets_the_topic():
    assert results_of(serializing, lambda t, c: str(zlib.crc32(f"{t}/{c}".encode())), ["tea"]) == [str(zlib.crc32(b"orders/tea"))]


def test_null_before_any_evidence_stays_null_with_a_warning(caplog):
    assert results_of(serializing, lambda t, c: b"Y" if t and c is True else b"N", [None, True, None]) == [None, b"Y", b"N"]
    assert "form is uncertain" in caplog.text


def test_function_that_prints_its_context_only_for_invalid_data_does_not_get_the_topic():
    call = deserializing(lambda raw, ctx: json.loads(raw) if isinstance(raw, bytes) else f"invalid in {ctx}", is_key=False)
    with pytest.raises(Misuse):
        call("orders", b"[1]", ())
