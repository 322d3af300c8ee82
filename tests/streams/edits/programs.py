"""Generates two versions of a program and their input, and builds the topology of a version."""

import json
import random
from dataclasses import dataclass, make_dataclass, replace
from functools import cache

import msgspec
import pydantic

from odradek.streams import Materialized, Processor, aggregations, hopping, key_value_store, session, sliding, tumbling, until_window_closes
from odradek.streams.serdes import json as json_serde

LEFT, RIGHT, OUTPUT, TWIN_OUTPUT = "orders", "customers", "results", "twin-results"
SECOND, HOUR = 1_000, 3_600_000
KEYS = ("anna", "ben", "cleo", "dan")
# Records with these keys advance the time of every partition, and are no part of the results.
TICK_KEYS = tuple(f"tick{number}" for number in (0, 1, 2, 3, 4, 5, 6, 7))
AGGREGATIONS = ("count", "sum", "summarize", "aggregate", "reduce", "cogroup")
TABLES = ("regroup", "table_join", "foreign_key_join")
OPERATORS = (*AGGREGATIONS, *AGGREGATIONS, *TABLES, "join", "join", "join", "lookup", "lookup", "deduplicate", "count_windows", "processor")
STEPS = ("filter", "filter", "map_values", "map", "peek", "repartition")
CHOICES = {
    "model": ("dataclass", "struct", "pydantic", "dict"),
    "has_vip": (False, True),
    "name": (None, None, "state"),
    "logging": (True,) * 9 + (False,),
    "in_memory": (False, False, False, True),
    "grouping": ("key", "key", "city", "number", "number as JSON", "place", "wider place"),
    "window": (None, None, "tumbling", "tumbling", "hopping", "sliding", "session"),
    "size_s": (60, 120, 240),
    "advance_s": (20, 30),
    "grace_s": (0, 100, 400),
    "emit": ("update", "each", "close", "suppress"),
    "ttl_h": (None, 5, 9),
    "field": ("cents", "id"),
    "figure": ("sum", "max"),
    "totals": ("cents", "cents", "cents seen", "cents seen!", "amount", "cents:float", "cents:str"),
    "how": ("join", "left_join", "outer_join"),
    "table": ("plain", "global", "versioned", "versioned with grace", "to_table"),
    "table_filter": (False, True),
    "reference": ("customer", "friend"),
    "identity": (None, "city", "cents"),
    "count": (2, 3),
    "count_advance": (1, 2),
    "store_format": ("int", "json", "float"),
    "twin": (None, None, None, "before", "after"),
    "partitions": (1, 1, 2, 3),
}
_WINDOWED = ("grouping", "window", "size_s", "advance_s", "grace_s", "emit", "ttl_h", "logging", "in_memory")
PARAMETERS = {
    "count": _WINDOWED,
    "sum": (*_WINDOWED, "field"),
    "summarize": (*_WINDOWED, "field", "figure"),
    "aggregate": (*_WINDOWED, "totals", "totals", "totals"),
    "reduce": _WINDOWED,
    "cogroup": ("ttl_h", "in_memory", "totals", "totals"),
    "join": ("how", "size_s", "size_s", "advance_s", "grace_s", "logging", "in_memory"),
    "lookup": ("table", "table", "grace_s", "ttl_h", "in_memory"),
    "regroup": ("table_filter", "field", "in_memory"),
    "table_join": ("how", "in_memory"),
    "foreign_key_join": ("reference", "table_filter"),
    "deduplicate": ("size_s", "grace_s", "identity"),
    "count_windows": ("count", "count_advance", "in_memory"),
    "processor": ("store_format", "logging", "in_memory"),
}
Version = make_dataclass("Version", ["operator", "steps", *CHOICES], frozen=True)


@dataclass(frozen=True)
class Event:
    topic: str
    key: str
    row: dict
    time: int
    is_late: bool = False


@dataclass(frozen=True)
class Pair:
    first: Version
    second: Version
    phases: tuple
    # Whether the first version commits no manifests, as releases before 0.6.0 do.
    is_released: bool
    loses_local_state: bool

    @property
    def edits(self):
        return {name: (old, new) for name, old in vars(self.first).items() if (new := getattr(self.second, name)) != old}


def generate(seed, now_ms):
    rng = random.Random(seed)
    drawn = {name: rng.choice(values) for name, values in CHOICES.items()}
    first = _valid(Version(rng.choice(OPERATORS), tuple(_step(rng) for _ in range(rng.choice((0, 0, 1, 2)))), **drawn))
    # Earlier releases recorded only formats and window sizes, so no other edit can be detected together with the upgrade.
    is_released, second = rng.random() < 0.15, first
    while second == first:
        for _ in range(rng.choice((1, 1, 1, 2, 3))):
            second = _with_step(second, rng) if is_released or rng.random() < 0.25 else _edited(second, rng)
        second = _valid(second)
    # A store without a changelog is documented to need its directory.
    loses_local_state = rng.random() < 0.4 and first.logging
    return Pair(first, second, _phases(rng, first, second, now_ms - 3 * HOUR), is_released, loses_local_state)


def _step(rng):
    return rng.choice(STEPS), rng.choice((3, 4, 5))


def _with_step(version, rng):
    position = rng.randint(0, len(version.steps))
    return replace(version, steps=(*version.steps[:position], _step(rng), *version.steps[position:]))


def _edited(version, rng):
    unused = ("size_s", "advance_s", "grace_s") if version.operator in AGGREGATIONS and version.window is None else ()
    parameters = [name for name in PARAMETERS[version.operator] if name not in unused]
    name = rng.choice((*parameters * 2, "model", "has_vip", "has_vip", "name", "twin", "partitions", "steps", "operator"))
    if name == "steps":
        return replace(version, steps=version.steps[1:])
    if name == "operator":
        return replace(version, operator=rng.choice(AGGREGATIONS[:5])) if version.operator in AGGREGATIONS[:5] else version
    if name == "partitions":
        return replace(version, partitions=version.partitions + 1) if version.operator in AGGREGATIONS[:5] else version
    if name == "twin":
        return replace(version, twin={"before": "after", "after": rng.choice(("before", None))}.get(version.twin))
    return replace(version, **{name: rng.choice([value for value in CHOICES[name] if value != getattr(version, name)])})


def _valid(version):
    """Remove the combinations that the DSL rejects, or that lose their state at every restart."""
    if version.in_memory or version.operator not in (*AGGREGATIONS[:5], "join", "processor"):
        version = replace(version, logging=True)
    if version.operator not in AGGREGATIONS[:5]:
        version = replace(version, window=None, grouping="key")
    if version.window is None and version.emit in ("close", "suppress"):
        version = replace(version, emit="update")
    return version


def _phases(rng, first, second, time):
    phases, number = [], 0
    for phase in range(2):
        keys, events = KEYS[: 3 + phase], []

        def event(topic, key, keys=keys):
            nonlocal number, time
            number, time = number + 1, time + rng.randint(1, 30) * SECOND + 7
            row = {"id": number, "cents": rng.randint(1, 4) * 100, "city": rng.choice(("bern", "köln")), "vip": True}
            return Event(topic, key, row | {"customer": rng.choice(keys), "friend": rng.choice(keys)}, time)

        if first.operator == "lookup":
            events += [event(RIGHT, key) for key in keys[3 * phase :]]
        elif phase and second.partitions == 1 and second.window in ("tumbling", "hopping"):
            events.append(replace(event(LEFT, keys[0]), time=phases[0][0].time - HOUR, is_late=True))
        has_right = first.operator in ("join", "cogroup", "table_join", "foreign_key_join")
        events += [event(RIGHT if has_right and rng.random() < 0.45 else LEFT, rng.choice(keys)) for _ in range(14)]
        time += HOUR if phase else SECOND
        for topic in (LEFT, RIGHT):
            for index, key in enumerate(TICK_KEYS):
                row = {"id": -1 - index, "cents": 0, "city": key, "vip": True, "customer": key, "friend": key}
                events.append(Event(topic, key, row, time))
        phases.append(events)
    return tuple(phases)


# Topologies


@cache
def model_of(kind, has_vip):
    fields = [("id", int), ("cents", int), ("city", str), ("customer", str), ("friend", str)]
    if kind == "dict":
        return dict
    if kind == "pydantic":
        return pydantic.create_model("Row", **{name: (of, ...) for name, of in fields}, **({"vip": (bool, False)} if has_vip else {}))
    define = make_dataclass if kind == "dataclass" else msgspec.defstruct
    return define("Row", fields + [("vip", bool, False)] * has_vip)


@cache
def totals_of(text):
    """`seen!` has no default."""
    name, _, kind = text.split()[0].partition(":")
    extra = {"seen": [("seen", int, 0)], "seen!": [("seen", int)]}.get(text.split()[-1], [])
    return make_dataclass("Totals", [(name, {"": int, "float": float, "str": str}[kind]), *extra], frozen=True)


Place = make_dataclass("Place", [("city", str)], frozen=True)
WiderPlace = make_dataclass("Place", [("city", str), ("country", str, "any")], frozen=True)


def get(row, name):
    return row.get(name) if isinstance(row, dict) else getattr(row, name, None)


def shown(row):
    return None if row is None else [get(row, "id"), get(row, "cents"), get(row, "vip")]


def returning(kind, function):
    function.__annotations__["return"] = kind
    return function


def build(app, version):
    model = model_of(version.model, version.has_vip)
    if version.operator in TABLES:
        rows = _table_results(app, version, model).to_stream()
    else:
        source = app.stream(LEFT, value=model)
        if version.twin == "before":
            _twin(source)
        stream = source
        for kind, number in version.steps:
            stream = _stepped(stream, kind, number, model)
        rows = _BUILDERS.get(version.operator, _aggregated)(app, stream, version, model)
        if version.twin == "after":
            _twin(source)
    _write(rows, OUTPUT)


def _write(rows, topic):
    rows.map(lambda key, value: ("", json.dumps([_label(key), value]))).to(topic, key=str, value=str)


def _label(key):
    if hasattr(key, "start"):
        return f"{_label(key.key)} {key.start} {key.end}"
    if isinstance(key, int):
        return "tick" if key < 0 else str(key)
    return getattr(key, "city", key)


def _twin(source):
    """A second unnamed store, which must never get the state of the first."""
    _write(source.filter(lambda row: get(row, "cents") > 200).group_by_key().count().to_stream(), TWIN_OUTPUT)


def _stepped(stream, kind, number, model):
    if kind == "filter":
        return stream.filter(lambda row: get(row, "id") < 0 or get(row, "id") % number)
    if kind == "map_values":
        return stream.map_values(returning(model, lambda row: _with_cents(row, get(row, "cents") + number)))
    if kind == "map":
        return stream.map(returning(tuple[str, model], lambda key, row: (key, row)))
    return stream.peek(lambda row: None) if kind == "peek" else stream.repartition()


def _with_cents(row, cents):
    if isinstance(row, dict):
        return row | {"cents": cents}
    if isinstance(row, pydantic.BaseModel):
        return row.model_copy(update={"cents": cents})
    return (msgspec.structs.replace if isinstance(row, msgspec.Struct) else replace)(row, cents=cents)


def _store(version, *, may_expire=False, **options):
    ttl = version.ttl_h * HOUR if may_expire and version.ttl_h else None
    return Materialized(version.name, logging=version.logging, in_memory=version.in_memory, ttl=ttl, **options)


def _grouped(stream, grouping):
    if grouping == "key":
        return stream.group_by_key()
    if grouping == "city":
        return stream.group_by(lambda row: get(row, "city"), key=str)
    if grouping.startswith("number"):
        return stream.group_by(lambda row: min(get(row, "id"), get(row, "id") % 3), key=int if grouping == "number" else json_serde(int))
    place = Place if grouping == "place" else WiderPlace
    return stream.group_by(lambda row: place(get(row, "city")), key=place)


def _windows(version):
    size, grace = version.size_s * SECOND, version.grace_s * SECOND
    if version.window == "hopping":
        return hopping(size, version.advance_s * SECOND, grace=grace)
    return {"tumbling": tumbling, "sliding": sliding, "session": session}[version.window](size, grace=grace)


def _totals_functions(version):
    kind = totals_of(version.totals)
    name, number_kind = next(iter(kind.__annotations__.items()))

    def of(cents, seen):
        return kind(number_kind(cents), *[seen][: len(kind.__annotations__) - 1])

    def parts(totals):
        return [int(getattr(totals, name)), getattr(totals, "seen", 0)]

    def add(row, totals):
        return of(parts(totals)[0] + get(row, "cents"), parts(totals)[1] + 1)

    def merge(first, second):
        return of(*map(sum, zip(parts(first), parts(second), strict=True)))

    return returning(kind, lambda: of(0, 0)), returning(kind, add), merge, lambda totals: parts(totals)[0]


def _aggregated(app, stream, version, model):
    grouped, store = _grouped(stream, version.grouping), _store(version, may_expire=version.window is None)
    if version.window is not None:
        grouped = grouped.windowed_by(_windows(version), emit="close" if version.emit == "close" else "update")
    emit, result = "each" if version.emit == "each" else "update", lambda value: value
    if version.operator == "count":
        table = grouped.count(store, emit=emit)
    elif version.operator == "sum":
        table = grouped.sum(version.field, store, emit=emit)
    elif version.operator == "summarize":
        figure = getattr(aggregations, version.figure)(version.field)
        table = grouped.summarize(store, emit=emit, figure=figure, count=aggregations.count())
    elif version.operator == "reduce":
        table, result = grouped.reduce(lambda old, new: min(old, new, key=lambda row: get(row, "id")), store, emit=emit), shown
    else:
        start, add, merge, result = _totals_functions(version)
        table = grouped.aggregate(start, add, store, merger=merge if version.window == "session" else None, emit=emit)
    if version.emit == "suppress":
        table = table.suppress(until_window_closes())
    return table.to_stream().map_values(lambda value: None if value is None else result(value))


def _cogrouped(app, stream, version, model):
    start, add, _, result = _totals_functions(version)
    both = stream.group_by_key().cogroup(add).cogroup(app.stream(RIGHT, value=model).group_by_key(), add)
    return both.aggregate(start, _store(version, may_expire=True)).to_stream().map_values(result)


def _pair(left, right):
    return [shown(left), shown(right)]


def _joined(app, stream, version, model):
    window = {"before": version.size_s * SECOND, "after": (version.size_s + version.advance_s) * SECOND, "grace": version.grace_s * SECOND}
    return getattr(stream, version.how)(app.stream(RIGHT, value=model), _pair, store=_store(version), **window)


def _looked_up(app, stream, version, model):
    if version.table == "global":
        return stream.join(app.global_table(RIGHT, _store(version), value=model), _pair, on=lambda key, row: key)
    if version.table == "to_table":
        return stream.join(app.stream(RIGHT, value=model).to_table(_store(version, may_expire=True)), _pair)
    if version.table == "plain":
        return stream.join(app.table(RIGHT, _store(version, may_expire=True), value=model), _pair)
    table = app.table(RIGHT, _store(version, history=(2 + version.grace_s // 100) * HOUR), value=model)
    return stream.join(table, _pair, grace=version.grace_s * SECOND if version.table.endswith("grace") else None)


def _deduplicated(app, stream, version, model):
    by = {None: None, "city": lambda row: get(row, "city"), "cents": lambda row: get(row, "cents")}[version.identity]
    passed = stream.deduplicate(version.size_s * SECOND, grace=version.grace_s * SECOND, by=by, store=version.name)
    return passed.map_values(lambda row: [shown(row)])


def _counted(app, stream, version, model):
    windows = stream.group_by_key().count_windows(version.count, _store(version), advance=version.count_advance)
    return windows.map_values(lambda rows: list(map(shown, rows)))


class _Sum(Processor):
    def process(self, record):
        store = self.context.store("sums")
        total = (store.get(record.key) or 0) + get(record.value, "cents")
        store.put(record.key, total)
        self.context.forward(record.key, int(total))


def _processed(app, stream, version, model):
    serde = {"int": int, "json": json_serde(int), "float": float}[version.store_format]
    store = key_value_store("sums", key=str, value=serde, logging=version.logging, in_memory=version.in_memory)
    return stream.process_values(_Sum, stores=[store])


def _table_results(app, version, model):
    table = app.table(LEFT, _store(version), value=model)
    # The steps form a side branch, which shifts the generated names that follow.
    for kind, number in version.steps:
        _stepped(table.to_stream(), kind, number, model)
    if version.operator == "table_join":
        return getattr(table, version.how)(app.table(RIGHT, value=model), _pair)
    if version.table_filter:
        table = table.filter(lambda row: get(row, "cents") != 200)
    if version.operator == "foreign_key_join":
        on = (lambda row: get(row, "customer")) if version.reference == "customer" else (lambda row: get(row, "friend"))
        return table.join(app.table(RIGHT, value=model), _pair, on=on)
    by_cents, by_id = lambda row: (get(row, "city"), get(row, "cents")), lambda row: (get(row, "city"), get(row, "id"))
    grouped = table.group_by(by_cents if version.field == "cents" else by_id, key=str, value=int)
    return grouped.aggregate(int, lambda value, total: total + value, lambda value, total: total - value)


_BUILDERS = {
    "cogroup": _cogrouped,
    "join": _joined,
    "lookup": _looked_up,
    "deduplicate": _deduplicated,
    "count_windows": _counted,
    "processor": _processed,
}
