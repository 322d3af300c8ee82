"""Builds a case's topology with our DSL and runs it in our test driver. The result has the same format as that of Differential.java."""

import traceback
from functools import partial

from odradek import streams
from odradek.streams import Materialized, Processor, Stream, Streams, StreamsError, Table
from tests.streams.differential.functions import accepts, add, join, join_with_key, mix, new_key, new_value, pieces, text

DAY_MS = 86_400_000


def build(case):
    app = Streams("app", case["settings"], default_key=str, default_value=str)
    results = {}
    for step in case["steps"]:
        source = results.get(step.get("of"))
        other = results.get(step.get("other"))
        if source is None:
            results[step["id"]] = _source(app, step)
        elif isinstance(source, Stream):
            results[step["id"]] = _on_stream(source, other, step)
        elif isinstance(source, Table):
            results[step["id"]] = _on_table(source, other, step)
        else:
            results[step["id"]] = source[step["index"]]
    return app


def run(case):
    result = {"outputs": []}
    try:
        app = build(case)
        with app.test({"stream.time.rule": "java"}) as driver:
            topology = app.topology()
            result["description"] = app.describe()
            result["changelogs"] = {
                topology.changelog_topic(name): spec.changelog_defaults(DAY_MS)
                for name, spec in topology.stores.items()
                if topology.is_logged(name)
            }
            result["copartition_groups"] = [group for part in topology.sub_topologies() for group in part.copartition_groups]
            result["history"] = {
                topology.changelog_topic(name): spec.history_ms for name, spec in topology.stores.items() if spec.kind == "versioned"
            }
            result["flushed_on_close"] = [
                topology.changelog_topic(name)
                for name, spec in topology.stores.items()
                if spec.caching and getattr(spec, "is_time_indexed", False)
            ]
            result["suppression_changelogs"] = [
                topology.changelog_topic(name) for name, spec in topology.stores.items() if "suppress" in spec.kind
            ]
            for record in case["records"]:
                pipe(driver, record)
                result["outputs"].append(drain(driver))
    except StreamsError:
        result["error"] = traceback.format_exc(limit=-4)
    return result


def pipe(driver, record):
    if "advance_ms" in record:
        driver.advance(record["advance_ms"])
    else:
        headers = [(name, _utf8(value)) for name, value in record.get("headers", ())]
        driver.send_raw(record["topic"], _utf8(record["value"]), key=_utf8(record["key"]), timestamp=record["timestamp"], headers=headers)


def drain(driver):
    return {
        topic: [
            [_hex(record.key), _hex(record.value), record.timestamp_ms, [[name, _hex(value)] for name, value in record.headers]]
            for record in driver.read_raw(topic)
        ]
        for topic in driver.written_topics()
    }


def _utf8(value):
    return None if value is None else value.encode()


def _hex(data):
    return None if data is None else data.hex()


def _store(step):
    options = {name: step[name] for name in ("history", "retention") if name in step}
    return Materialized(step.get("store"), **options) if options else step.get("store")


def _source(app, step):
    if step["op"] == "stream":
        return app.stream(step["topic"], name=step.get("name"))
    return getattr(app, step["op"])(step["topic"], _store(step), name=step.get("name"))


def _joining(source, step):
    return getattr(source, {"inner": "join", "left": "left_join", "outer": "outer_join"}[step["how"]])


def _on_stream(stream, other, step):
    salt, name, operator = step["salt"], step.get("name"), step["op"]
    stateless = {
        "filter": partial(accepts, salt),
        "filter_not": lambda key, value: not accepts(salt, key, value),
        "map_values": partial(new_value, salt),
        "map": lambda key, value: (new_key(salt, key, value), new_value(salt, key, value)),
        "select_key": partial(new_key, salt),
        "flat_map_values": partial(pieces, salt),
        "flat_map": lambda key, value: [(new_key(salt, key, piece), piece) for piece in pieces(salt, key, value)],
        "peek": lambda value: None,
        "foreach": lambda value: None,
        "merge": other,
        "to": step.get("topic"),
    }
    if operator in stateless:
        return getattr(stream, operator)(stateless[operator], name=name)
    match operator:
        case "split":
            split = stream.split(name=name)
            return [
                split.branch(lambda key, value: not accepts(salt, key, value)),
                split.branch(partial(accepts, salt + 1)),
                split.default(),
            ]
        case "repartition":
            return stream.repartition(name)
        case "to_dynamic":
            return stream.to(lambda key, value, record: f"{step['topic']}-{mix(salt, key, value) % 2}", name=name)
        case "to_table":
            return stream.to_table(_store(step), name=name)
        case "aggregate":
            return _aggregate(stream, step)
        case "cogroup":
            return _cogroup(stream, other, step)
        case "process":
            store = streams.key_value_store(step["store"], key=str, value=str)
            return stream.process(partial(_Collector, step), stores=[store], name=name)
        case "stream_join":
            window = {limit: step[limit] for limit in ("before", "after", "grace")}
            return _joining(stream, step)(other, join_with_key, store=step.get("store"), name=name, **window)
        case "table_join":
            return _joining(stream, step)(other, join_with_key, grace=step.get("grace"), name=name)
        case "global_join":
            return _joining(stream, step)(other, join_with_key, on=partial(new_key, salt), name=name)
    raise AssertionError(operator)


def _group(stream, step):
    options = {"key": str, "name": step.get("group_name")}
    return stream.group_by_key(**options) if step["by_key"] else stream.group_by(partial(new_key, step["salt"]), **options)


def _windows(window):
    if window["kind"] == "hopping":
        return streams.hopping(window["size"], window["advance"], grace=window["grace"])
    return getattr(streams, window["kind"])(window["size"], grace=window["grace"])


def _merger(step):
    return {"merger": lambda left, right: add(left, "&", right)} if step.get("window", {}).get("kind") == "session" else {}


def _adder(sign):
    return lambda value, total: add(total, sign, value)


def _aggregate(stream, step):
    def deleting(value, total):
        return None if mix(step["salt"], total, value) % 11 == 0 else add(total, "+", value)

    grouped, store, name = _group(stream, step), _store(step), step.get("name")
    if "window" in step:
        grouped = grouped.windowed_by(_windows(step["window"]), emit="close" if step.get("on_close") else "update")
    if step["how"] == "count":
        return grouped.count(store, name=name)
    if step["how"] == "reduce":
        return grouped.reduce(lambda total, value: add(total, "+", value), store, name=name)
    return grouped.aggregate(lambda: "0", _adder("+") if "window" in step else deleting, store, name=name, **_merger(step))


def _cogroup(stream, other, step):
    cogrouped = _group(stream, step).cogroup(_adder("+")).cogroup(other.group_by_key(), _adder("*"))
    if "window" in step:
        cogrouped = cogrouped.windowed_by(_windows(step["window"]))
    return cogrouped.aggregate(lambda: "0", _store(step), name=step.get("name"), **_merger(step))


class _Collector(Processor):
    def __init__(self, step):
        self.step = step

    def init(self, context):
        self.store = context.store(self.step["store"])
        context.schedule(self.step["interval"], self.punctuate, wall_clock=self.step["clock"] == "wall")

    def punctuate(self, now):
        for key, value in list(self.store.items()):
            self.context.forward(key, value, timestamp=now)
            self.store.delete(key)

    def process(self, record):
        self.store.put(text(record.key), add(self.store.get(text(record.key)), "+", record.value))


def _on_table(table, other, step):
    salt, name, store = step["salt"], step.get("name"), _store(step)
    match step["op"]:
        case "filter" | "filter_not":
            return getattr(table, step["op"])(partial(accepts, salt), store, name=name)
        case "map_values":
            return table.map_values(partial(new_value, salt), store, name=name)
        case "to_stream":
            return table.to_stream(name=name)
        case "suppress" if "limit" in step:
            return table.suppress(streams.until_time_limit(step["limit"], max_records=step.get("max_records"), when_full="emit"), name=name)
        case "suppress":
            return table.suppress(streams.until_window_closes(), name=name)
        case "join":
            return _joining(table, step)(other, join, store, name=name)
        case "foreign_key_join":
            return _joining(table, step)(other, join, store, on=partial(new_key, salt), name=name)
    assert step["op"] == "regroup"
    grouped = table.group_by(lambda key, value: (new_key(salt, key, value), text(value)), name=step.get("group_name"))
    if step["how"] == "count":
        return grouped.count(store, name=name)
    if step["how"] == "reduce":
        return grouped.reduce(lambda total, value: add(total, "+", value), lambda total, value: add(total, "-", value), store, name=name)
    return grouped.aggregate(lambda: "0", _adder("+"), _adder("-"), store, name=name)
