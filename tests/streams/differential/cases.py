"""Seeded generator of topologies and input records.

A case is JSON: `settings`, `steps` and `records`. A step has an `id` and an operator `op`, and refers to earlier steps in `of` and
`other`. Keys and values are strings, except for windowed keys and counts. A case's `focus` is the operator that it is built around:
`generate(seed)` cycles through all of them, so any `len(FOCUSES)` consecutive seeds cover every operator, window and join type.
"""

import random
from dataclasses import dataclass, replace

STATELESS = ("filter", "filter_not", "map_values", "map", "select_key", "flat_map", "flat_map_values", "peek", "repartition")
WINDOWS = ("tumbling", "hopping", "sliding", "session")
OPTIMIZATIONS = ("all", "reuse.ktable.source.topics", "merge.repartition.topics", "single.store.self.join")
FOCUSES = (
    *(f"stateless:{operator}" for operator in STATELESS),
    *("merge", "split", "to_table", "to_stream", "process", "regroup", "suppress_time", "aggregate", "cogroup"),
    *(f"table_operator:{operator}" for operator in ("filter", "filter_not", "map_values")),
    *(f"{operator}:{window}" for operator in ("aggregate", "cogroup", "on_close", "suppress_window") for window in WINDOWS),
    *(f"{operator}:{how}" for operator in ("stream_join", "join", "self_join") for how in ("inner", "left", "outer")),
    *(f"{operator}:{how}" for operator in ("table_join", "grace_join", "global_join", "foreign_key_join") for how in ("inner", "left")),
    *("versioned", "shared_repartition"),
)


@dataclass(frozen=True)
class Result:
    """What the generator must know about a step's result to apply only valid operators to it."""

    id: str
    kind: str
    is_windowed: bool = False
    is_count: bool = False
    is_versioned: bool = False


def generate(seed, focuses=FOCUSES):
    """The first pass over `focuses` has one operator per case, and later passes compose up to five."""
    generator = _Generator(random.Random(seed))
    focus = focuses[seed % len(focuses)]
    extra = 0 if seed < len(focuses) else generator.random.choice((0, 1, 1, 2, 3, 4))
    chosen = [focus, *generator.random.choices(FOCUSES, k=extra)]
    generator.random.shuffle(chosen)
    for name in chosen:
        method, *arguments = name.split(":")
        getattr(generator, method)(*arguments)
    return {"seed": seed, "focus": focus, **generator.finish()}


class _Generator:
    def __init__(self, source):
        self.random = source
        self.steps = []
        self.results = []
        self.topics = []
        self.names_ratio = source.choice((0, 0, 0.3, 1))
        self.optimization = source.choice(OPTIMIZATIONS) if source.random() < 0.3 else "none"

    def finish(self):
        used = {step.get(field) for step in self.steps for field in ("of", "other")}
        for result in list(self.results):
            if result.kind != "global" and (result.id not in used or self.chance(0.15)):
                stream = self.add("to_stream", result, kind="stream") if result.kind == "table" else result
                self.add("to_dynamic" if self.chance(0.05) else "to", stream, topic=f"out-{result.id}")
                if self.chance(0.05):
                    self.add("foreach", stream)
        settings = {"topology.optimization": self.optimization}
        # If both tables of a join have cached updates, Java forwards old results that it never emitted, and we do not.
        joins = {step["id"] for step in self.steps if step["op"] == "join"}
        uses_join = any(step["op"] != "to_stream" and joins & {step.get("of"), step.get("other")} for step in self.steps)
        if self.chance(0.4) or uses_join:
            settings["statestore.cache.max.bytes"] = 0
        for step in self.steps:
            # When stream time jumps, Java expires windows before it emits them, and we do not. Java's cache also still shows expired
            # windows. A long retention avoids both differences.
            if step.get("on_close") or ("window" in step and "statestore.cache.max.bytes" not in settings):
                step["retention"] = 50_000
        return {"settings": settings, "steps": self.steps, "records": self.records()}

    def records(self):
        records = []
        # Java's window cache visits each one-minute segment since 1970 in some scans, so windows get only small timestamps.
        has_windows = any("window" in step for step in self.steps)
        now = self.random.choice((0, 0, 100, 599_950, 119_980 if has_windows else 1_700_000_000_000))
        null_key_ratio = self.random.choice((0, 0.08))
        for number in range(self.random.choice((20, 40, 60))):
            now += self.random.choice((0, 0, 1, 1, 2, 3, 5, 8, 25 if self.chance(0.3) else 1))
            record = {
                "topic": self.random.choice(self.topics),
                "key": None if self.chance(null_key_ratio) else f"k{self.random.randrange(3)}",
                "value": None if self.chance(0.12) else f"v{number}",
                "timestamp": max(0, now - (self.random.randrange(self.random.choice((6, 15, 50))) if self.chance(0.3) else 0)),
            }
            if self.chance(0.3):
                record["headers"] = [["h", None if self.chance(0.2) else str(number)]]
            records.append(record)
            if self.chance(0.08):
                records.append({"advance_ms": self.random.randrange(1, 30)})
        return records

    # Building blocks

    def chance(self, ratio):
        return self.random.random() < ratio

    def add(self, operator, of=None, *, kind=None, traits=None, **fields):
        identifier = f"s{len(self.steps)}"
        step = {"id": identifier, "op": operator, "salt": self.random.randrange(100)}
        if of is not None:
            step["of"] = of.id
        if self.chance(self.names_ratio):
            step["name"] = f"name-{identifier}"
        self.steps.append(step | {name: value for name, value in fields.items() if value is not None})
        result = replace(of or Result("", ""), id=identifier, kind=kind or of.kind, **(traits or {}))
        self.results.append(result)
        return result

    def optional_name(self, prefix, ratio=0.3):
        return f"{prefix}-{len(self.steps)}" if self.chance(ratio) else None

    def store(self, versioned_ratio=0.08):
        if self.chance(versioned_ratio):
            return {"store": f"store-{len(self.steps)}", "history": self.random.choice((10, 20, 100))}
        return {"store": self.optional_name("store")}

    def add_table(self, operator, of, store, **fields):
        traits = {"is_versioned": "history" in store, "is_count": fields.get("how") == "count", "is_windowed": "window" in fields}
        return self.add(operator, of, kind="table", traits=traits, **store, **fields)

    def topic(self):
        self.topics.append(f"in-{len(self.topics)}")
        return self.topics[-1]

    def earlier(self, kind):
        candidates = [result for result in self.results if result.kind == kind]
        return self.random.choice(candidates[-3:]) if candidates and self.chance(0.75) else None

    def stream(self):
        """A stream of strings."""
        result = self.earlier("stream")
        if result is None and (table := self.earlier("table")):
            result = self.add("to_stream", table, kind="stream")
        if result is None:
            topics = [step["topic"] for step in self.steps if step["op"] == "stream"]
            result = self.add("stream", kind="stream", topic=topics[0] if topics and self.chance(0.1) else self.topic())
        if result.is_windowed or result.is_count or self.chance(0.15):
            result = self.add("map", result, traits={"is_windowed": False, "is_count": False})
        return result

    def table(self, versioned_ratio=0.12):
        """A table of strings."""
        result = self.earlier("table")
        if result is None or result.is_windowed:
            return self.add_table("table", None, self.store(versioned_ratio), topic=self.topic())
        return self.add("map_values", result, traits={"is_count": False}) if result.is_count else result

    def second(self, first, choose):
        """The other input of a join: sometimes the first one again."""
        if self.chance(0.5):
            kept, self.results = self.results, []
            result = choose()
            self.results = kept + self.results
            return result.id
        result = choose()
        return (choose() if result == first else result).id

    def window(self, kind):
        size = self.random.choice((3, 5, 10))
        window = {"kind": kind, "size": size, "grace": self.random.choice((0, 0, 4, 15))}
        return window | ({"advance": self.random.randrange(1, size)} if kind == "hopping" else {})

    def grouping(self):
        return {"by_key": self.chance(0.6), "group_name": self.optional_name("group", self.names_ratio)}

    def aggregation(self):
        return self.random.choice(("count", "reduce", "aggregate", "aggregate"))

    # Focuses

    def stateless(self, operator):
        self.add(operator, self.stream())

    def merge(self):
        first = self.stream()
        self.add("merge", first, other=self.second(first, self.stream))

    def split(self):
        branches = self.add("split", self.stream(), kind="branches")
        self.results.remove(branches)
        for index in range(3):
            self.add("branch", branches, kind="stream", index=index)

    def to_table(self):
        stream = self.stream()
        self.add_table("to_table", stream, self.store())

    def to_stream(self):
        self.add("to_stream", self.table(), kind="stream")

    def process(self):
        stream = self.stream()
        clock = self.random.choice(("stream", "wall"))
        self.add("process", stream, store=f"store-{len(self.steps)}", clock=clock, interval=self.random.choice((5, 20)))

    def table_operator(self, operator, table=None):
        table = table or self.table()
        store = self.store()
        self.add(operator, table, traits={"is_versioned": "history" in store or (table.is_versioned and not store["store"])}, **store)

    def regroup(self, table=None):
        table = table or self.table()
        self.add_table("regroup", table, self.store(), how=self.aggregation(), group_name=self.optional_name("group", self.names_ratio))

    def aggregate(self, window=None, **fields):
        stream = self.stream()
        windowed = {"window": self.window(window)} if window else {}
        store = self.store(0 if window else 0.08)
        return self.add_table("aggregate", stream, store, how=self.aggregation(), **self.grouping(), **windowed, **fields)

    def cogroup(self, window=None):
        first = self.stream()
        other = self.second(first, self.stream)
        grouping = self.grouping()
        # Java gives two unnamed repartition topics of one cogroup the same name, and fails.
        grouping["group_name"] = self.optional_name("group", 0.3 if grouping["by_key"] else 0.8)
        windowed = {"window": self.window(window)} if window else {}
        self.add_table("cogroup", first, self.store(0), other=other, **grouping, **windowed)

    def on_close(self, window):
        self.aggregate(window, on_close=True)

    def suppress_window(self, window):
        self.add("suppress", self.aggregate(window))

    def suppress_time(self):
        table = self.aggregate(self.random.choice(WINDOWS)) if self.chance(0.3) else self.table(0)
        if not table.is_versioned:
            self.add("suppress", table, limit=self.random.choice((0, 5, 20)), max_records=self.random.choice((None, None, 1, 2)))

    def stream_join(self, how, is_self_join=False):
        first = self.stream()
        other = first.id if is_self_join else self.second(first, self.stream)
        before = self.random.choice((0, 3, 10))
        after = before if self.chance(0.5) else self.random.choice((0, 2, 12))
        grace = self.random.choice((0, 0, 5, 20))
        self.add("stream_join", first, other=other, how=how, before=before, after=after, grace=grace, store=self.optional_name("store"))

    def self_join(self, how):
        if self.chance(0.7):
            self.optimization = "all"
        self.stream_join(how, is_self_join=True)

    def table_join(self, how, table=None):
        stream = self.stream()
        self.add("table_join", stream, other=table.id if table else self.second(None, self.table), how=how)

    def grace_join(self, how):
        stream = self.stream()
        table = self.add_table("table", None, self.store(1), topic=self.topic())
        self.add("table_join", stream, other=table.id, how=how, grace=self.random.choice((0, 4, 10)))

    def global_join(self, how):
        stream = self.stream()
        table = self.add("global_table", kind="global", topic=self.topic(), **self.store(0))
        self.add("global_join", stream, other=table.id, how=how)

    def join(self, how, first=None, operator="join"):
        first = first or self.table()
        other = self.second(first, self.table)
        self.add_table(operator, first, self.store(), other=other, how=how)

    def foreign_key_join(self, how, first=None):
        self.join(how, first, "foreign_key_join")

    def versioned(self):
        table = self.add_table("table", None, self.store(1), topic=self.topic())
        if self.chance(0.4):
            self.table_operator(self.random.choice(("filter", "map_values")), table)
            table = self.results[-1]
        if self.chance(0.25):
            self.regroup(table)
        else:
            self.random.choice((self.table_join, self.join, self.foreign_key_join))(self.random.choice(("inner", "left")), table)

    def shared_repartition(self):
        self.optimization = self.random.choice(("all", "merge.repartition.topics", "none"))
        stream = self.add("select_key", self.stream())
        if self.chance(0.3):
            stream = self.add("merge", stream, other=self.add("select_key", self.stream()).id)
        for _ in range(self.random.choice((2, 3))):
            below = self.add(self.random.choice(("filter", "map_values")), stream) if self.chance(0.3) else stream
            if self.chance(0.3):
                self.add("table_join", below, other=self.second(None, self.table), how=self.random.choice(("inner", "left")))
            else:
                self.add_table("aggregate", below, self.store(0), how=self.aggregation(), by_key=True)
