"""Generates expressions and queries. The functions, operators and aggregates come from PostgreSQL's catalog."""

import re
from collections import defaultdict

_words = str.split
VALUES = {
    "bool": ["true", "false"],
    "int4": _words("0 1 1 2 2 3 5 7 12 28 -1 -2 -7 65 2024 2147483647 -2147483648"),
    "int8": _words("0 1 2 3 -3 10 1000 4294967296 9007199254740993 9223372036854775807 -9223372036854775808"),
    "numeric": _words("0 0.00 1 1.0 0.5 2.5 -2.5 1.005 0.95 10 -0.001 12345.678 9999.9999 0.00000012 123456789012345678901234567890.5"),
    "numeric(8,2)": ["0", "1", "2.5", "-2.5", "0.05", "19.99", "-7.35", "999999.99"],
    "float8": _words("0 -0 1 0.1 0.5 1.5 2.5 -2.5 -0.3 3 1234.5678 1e-7 1e15 1e23 1711846800.25 1e300 1e-300 NaN Infinity -Infinity"),
    "text": [
        *(
            "",
            " ",
            "a",
            "A",
            "b",
            "ab",
            "abcabc",
            "Hello, wORLD",
            "  pad ",
            "a,b,,c",
            ",",
            "größe",
            "ÀÉİß",
            "日本😀",
            "a_b%",
            "a\\b",
            "it's",
        ),
        *("12", " -7 ", "2.50", "1e3", "t", "NULL", "x1 22\ny", "2024-03-31", "2024-10-27 02:30:00", "2024-10-27T02:30:00Z", "{1,2}"),
        *("Jan 8, 1999", "3/31/2024 02:30", "Mon Feb 10 17:32:01 1997 PST", "order", '"\\u0000"', '["\\ud83d"]', "-1,234.5"),
    ],
    "bytea": ["", "abc", "\\x00ff5c", "\\xc3a4"],
    "date": _words("2024-02-29 2024-03-31 2024-01-31 2023-12-31 2021-01-03 2000-01-01 1969-12-31 1900-03-01 2024-11-03 20240310"),
    "time": ["00:00", "12:00:00", "02:30:00", "23:59:59.999999", "1:02:03.45 pm"],
    "timestamp": [
        *("2024-03-31 02:30:00", "2024-10-27 02:30:00", "2024-03-10 02:15", "2024-11-03T01:30:00", "2024-01-31 23:59:59.999999"),
        *("1969-12-31 23:59:58.5", "2000-01-01", "2024-02-29 12:00:07.123456+02", "1883-01-01 10:00", "2100-12-31 13:00", "infinity"),
    ],
    "timestamptz": [
        *("2024-03-31 00:59:59.999999Z", "2024-03-30 02:30:00", "2024-10-27 00:30:00+00", "2024-10-27 01:30 UTC", "2024-11-03 01:30"),
        *("2024-11-03 04:00:00Z", "2024-01-01 03:00:00.25+05:30", "1969-07-20 20:17:40.1-04", "2050-06-30 23:00 Asia/Tokyo", "2024-03-10"),
    ],
    "interval": [
        *("0", "1 day", "24 hours", "1 mon", "30 days", "15 min", "-1.5 hours", "1 year 2 months -3 days 04:05:06.789", "1.5 weeks"),
        *("P1DT2H", "PT-1.5S", "2.3 months ago", "-14 mons 40 days", "100:00:00.000001", "3 4:05"),
    ],
    "jsonb": [
        "null",
        "1",
        "1.0",
        "true",
        '"a"',
        "[]",
        "{}",
        '[1, "a", null, [2]]',
        '{"b": 1e2, "ab":{"a": [1,2.50]}, "a":null, "A": "ü\\n"}',
        '{"a":1}',
        '{"a": {"b": null}, "1": [[], {}], "a": [{"a": null}, "\\ud83d\\ude00"]}',
    ],
    "int4[]": ["{}", "{1}", "{1,2,3}", "{3,NULL,1,1}"],
    "text[]": ["{}", "{a}", "{ab,a,1}", '{b,NULL,"","x y","null"}', "{-1}", "{3,-5}", "{a,0}"],
    "numeric[]": ["{1.0,2.5}", "{1,2.50}", "{NULL}"],
}
VALUES["json"] = VALUES["jsonb"]
# Two columns of each type.
COLUMNS = {re.sub(r"\W+", "_", kind) + f"_{letter}": kind for kind in VALUES for letter in "ab"}
UNITS = _words(
    "microseconds milliseconds second minute hour day week month quarter year decade century millennium epoch dow isodow "
    "doy isoyear timezone timezone_hour timezone_minute julian Days"
)
ZONES = _words("UTC Europe/Berlin america/new_york Asia/Kathmandu CET PST +02 UTC-3 -05:30")
_REGEX_PARTS = [
    *(r"\m", r"\M", r"\Y", "[[:<:]]"),
    r"a",
    r"b",
    r"c",
    r".",
    r"\d",
    r"\w",
    r"\s",
    r"\W",
    r"[a-c]",
    r"[^a]",
    r"[[:alpha:]]",
    r"(a|b)",
    r"(a|ab)",
    r"(b)",
    r"(\w+)",
    r"(.*)",
    r"(c|bca)",
    r"(?:ab)",
    r",",
    r"^",
    r"$",
    r"\y",
    r"\b",
    r"|",
    r"L",
    r"ö",
]
_TIME_PATTERNS = [
    "YYYY",
    "YY",
    "MM",
    "DD",
    "HH24",
    "HH12",
    "HH",
    "MI",
    "SS",
    "MS",
    "US",
    "Mon",
    "MONTH",
    "Day",
    "dy",
    "FMDay",
    "FMDD",
    "DDth",
    "Q",
    "IW",
    "IYYY",
    "WW",
    "W",
    "D",
    "ID",
    "DDD",
    "am",
    "TZ",
    "OF",
    "J",
    '"T"',
    "yyyy",
    "mm",
    *_words("YYY Y IYY FMIY I IDDD CC SSSS FF3 TZH TZM p.m."),
]
_NUMBER_PATTERNS = _words(
    "999 0000 FM999 999.99 FM9999.00 FM990.09 FM99.99 9,999,999.99 FM$999G990D00 990.0% S999 0,000 99.9MI FM999PR SG9th 9.09S"
)
_PARSED = [("05/03/24 1:02 PM", "DD/MM/YY HH:MI AM"), ("20240331 023000.5", "YYYYMMDD HH24MISS.MS"), ("3 feb 2023", "DD Mon YYYY")]
_QUARTILES = "percentile_disc(ARRAY[0.25, 0.75])"
_ROUNDED = ("timestamp(0)", "timestamptz(3)", "time(1)", "interval(2)")
_SAME_CATEGORY = (("int4", "int8", "numeric", "numeric(8,2)", "float8"), ("date", "timestamp", "timestamptz"))
# A placeholder is a type, T for one type, or A for an array whose items are E.
FORMS = (
    *("CASE WHEN {bool} THEN {T} ELSE {T} END", "CASE {T} WHEN {T} THEN {text} END", "coalesce({T}, {T})", "nullif({T}, {T})"),
    *("greatest({T}, {T}, {T})", "least({T}, {T})", "{T} IN ({T}, {T}, {T})", "{T} NOT IN ({T}, {T})", "{T} NOT BETWEEN {T} AND {T}"),
    *("{T} IS DISTINCT FROM {T}", "{T} = {T} IS NOT TRUE", "NOT {T} IS NULL", "{bool} OR NOT {bool} AND {bool}", "{bool} IS UNKNOWN"),
    *("{E} = ANY({A})", "{E} <> ALL({A})", "{E} < ANY({A})", "{text} NOT LIKE ALL({text[]})", "ARRAY[{T}, {T}]", "({A})[{int4}]"),
    *("({A})[{int4}:{int4}]", "{text} LIKE {like}", "{text} NOT ILIKE {like}", "{text} LIKE {like} ESCAPE 'a'", "{text} SIMILAR TO {like}"),
    *("substring({text} FROM {int4} FOR {int4})", "substring({text} FROM {regex})", "position({text} IN {text})", "trim({text})"),
    *("trim(LEADING {text} FROM {text})", "overlay({text} PLACING {text} FROM {int4})", "{timestamp} AT TIME ZONE {zone}"),
    *("extract({unit} FROM {timestamptz})", "extract({unit} FROM {interval})", "extract(epoch FROM {timestamptz} - {timestamptz})"),
    *("date_trunc({unit}, {timestamptz})", "{timestamptz} AT TIME ZONE {zone}", "{timestamptz} - {interval}", "{text} || {T} || {T}"),
    *("- {int4} ^ {int4} + {numeric} * {int4} % {int8}", "{numeric} / {numeric} - {int4}", "{text} || {int4} + {int4}"),
    *("round({numeric} * {numeric}, {int4})", "{jsonb} -> {text} ->> {int4}", "to_char({timestamptz}, {time_pattern})"),
    *("regexp_replace({text}, {regex}, '<\\1|\\&>', 'g')", "to_char({numeric}, {number_pattern})", "date({timestamptz})"),
    *["{T}::{type}", "CAST({T} AS {type})", "{T}::text"] * 3, "to_timestamp({parsed})", "floor({numeric} / 3)",
    *("floor(extract(epoch FROM {timestamptz}) / 3600) * 3600", "coalesce({numeric}, 0) > {numeric}", "{float8} * ({int8} * 1.5)"),
    *("({T}, {int4}) <= ({T}, {int4})", "({int4}, {T}) NOT IN (({int4}, {T}), ({int4}, {T}))", "ROW({T}, {text}) IS NOT NULL"),
    *("({T}, {bool}) IS DISTINCT FROM ({T}, {bool})", "{T} BETWEEN SYMMETRIC {T} AND {T}", "({jsonb})[{text}][{int4}]", "{text}::jsonb"),
    *("({timestamptz}, {interval}) OVERLAPS ({timestamptz}, {timestamptz})", "row_to_json(ROW({T}, ({text}, {A})), {bool})"),
    *("CASE WHEN 1 = 0 THEN 1 / 0 ELSE {int4} END", "jsonb_set({jsonb}, {text[]}, {jsonb})", "{text}::json ->> 0"),
)  # fmt: skip
QUERIES = (
    "SELECT id, {x} FROM t WHERE {test}",
    "SELECT id FROM t WHERE NOT ({test}) ORDER BY {x} {direction}, id LIMIT 5",
    "SELECT min(id), count(*), {aggregate} FROM t GROUP BY {x}",
    "SELECT bool_a, {aggregate}, {aggregate} FILTER (WHERE {test}) AS other FROM t GROUP BY 1",
    "SELECT bool_a, sum(CASE WHEN {test} THEN numeric_8_2__a ELSE 0 END), avg(coalesce(numeric_8_2__b, int4_a)) FROM t GROUP BY 1",
    "SELECT {aggregate} FROM t WHERE {test}",
    "SELECT bool_a, grouping(bool_a), {aggregate} FROM t GROUP BY ROLLUP (bool_a)",
    "SELECT count(DISTINCT {x}), count(DISTINCT (bool_a, int4_a)) AS pairs FROM t",
    "SELECT count(*) FROM (SELECT DISTINCT {x} FROM t) AS d",
    "SELECT count(*) FROM (SELECT {x} FROM t {set} SELECT {y} FROM t) AS u",
    'SELECT {x} AS "ID" FROM t UNION ALL SELECT {y} FROM t',
    "SELECT DISTINCT ON (v) id FROM (SELECT id, {x} AS v FROM t) AS s ORDER BY v {direction}, id",
    "SELECT a.id, b.id AS Größe FROM (SELECT id, {x} AS v FROM t) a {join} JOIN (SELECT id, {y} AS v FROM t) b ON a.v {sign} b.v",
    "SELECT id, {x} NOT IN (SELECT {y} FROM t WHERE id < 3) FROM t",
    "SELECT id FROM t WHERE {x} {sign} ANY (SELECT {y} FROM t WHERE id > 8)",
    'WITH c (id, "V") AS (SELECT id, {x} FROM t) SELECT *, (SELECT count(*) FROM t WHERE {y} {sign} "V") FROM c',
    "SELECT id, {rank} OVER (ORDER BY {x} {direction}) FROM t",
    "SELECT id, {aggregate} OVER (PARTITION BY {x} ORDER BY id ROWS 2 PRECEDING), ntile(5) OVER (ORDER BY id) FROM t",
    "SELECT id, {aggregate} OVER (PARTITION BY bool_a ORDER BY id) FROM t",
    "SELECT id, lag({x}, 1, {y}) OVER (ORDER BY id) FROM t",
    "SELECT id, count(*) OVER (ORDER BY {time} RANGE BETWEEN INTERVAL '{distance}' PRECEDING AND CURRENT ROW) FROM t",
    "SELECT {ordered} WITHIN GROUP (ORDER BY {x} {direction}) FROM t",
    "SELECT id, {rows} FROM t",
    "SELECT id, r.* FROM t, {rows} AS r",
    "SELECT id, r.* FROM t LEFT JOIN {rows} WITH ORDINALITY AS r ON true",
    'SELECT row_to_json(s), to_jsonb(s.*) FROM (SELECT id AS "ID", {x} AS value FROM t) AS s',
    "SELECT t.id, json_agg(s ORDER BY k) FROM t {join} JOIN (SELECT id AS k, {x} AS v FROM t) s ON t.id = k / 2 AND k > t.id GROUP BY 1",
    "SELECT id, to_json(r) FROM t, {rows} AS r (v)",
    "SELECT id, (bool_a, {x}) IN (SELECT bool_b, {y} FROM t WHERE id < 4) FROM t",
    "SELECT id FROM t WHERE (bool_a, {x}) {sign} ANY (SELECT bool_b, {y} FROM t)",
    "SELECT n, ARRAY(SELECT {x} FROM t WHERE bool_a = o.bool_b ORDER BY id {direction}) FROM t AS o (n)",
    "SELECT id, ARRAY(SELECT {rows}) FROM t",
    "SELECT id FROM t ORDER BY {x} {direction} FETCH FIRST 3 ROWS WITH TIES",
    "SELECT id, r.* FROM t, jsonb_to_record(jsonb_build_object('a', {x}, 'B', {y})) AS r (a text, \"B\" jsonb, c int)",
    "SELECT id, r.* FROM t, unnest(int4__a, text__b) AS r (a, b)",
    "SELECT 'all' AS scope, bool_a, {aggregate} FROM t GROUP BY GROUPING SETS (1, 2)",
    "SELECT bool_a AS a, bool_a AS b, {aggregate} FROM t GROUP BY a, ROLLUP (b)",
    "SELECT * FROM (SELECT id FROM t ORDER BY {x} {direction}, id) AS s LIMIT 3",
    "SELECT to_jsonb(s) -> 'n' FROM t AS s (n) WHERE {test}",
    "SELECT var_pop(id + 1e12::float8), stddev(id - 1e9::float8) FROM t WHERE {test}",
    "SELECT (SELECT count((SELECT {x}))) FROM t",
    "SELECT DISTINCT ON (bool_a) id, {rows} FROM t ORDER BY bool_a, id DESC",
    "SELECT array_agg(v::text) FROM (VALUES ({constant}), ({literal}), (NULL), ({constant})) AS s (v)",
    "SELECT id, {x} FROM t UNION ALL SELECT 12, {literal}",
    "SELECT id, nth_value({x}, {count}) OVER (ORDER BY id) FROM t",
)
# Omits the server's own functions, and those that only implement an operator, a cast, an index or an aggregate.
_CATALOG = """
    SELECT CASE WHEN proretset THEN 's' ELSE prokind::text END, proname::text, proargtypes::oid[], provariadic FROM pg_proc p
    WHERE provolatile <> 'v' AND prokind IN ('f', 'a') AND proname !~ '^(_?pg_|has_|current_|inet_|txid_|row_security)|xml|_description'
    AND (pronargs > 0 OR provolatile = 'i')
    AND obj_description(oid, 'pg_proc')
        !~ '^(implementation of|I/O|aggregate .*function|hash|less-equal|window RANGE|(larger|smaller) of|deprec)'
    AND oid NOT IN (SELECT castfunc FROM pg_cast) AND oid NOT IN (SELECT aggfnoid FROM pg_aggregate WHERE aggkind <> 'n')
    UNION ALL SELECT 'o', oprname, array_remove(ARRAY[oprleft, oprright], 0), 0 FROM pg_operator ORDER BY 1, 2, 3
"""
_GENERIC = {"any": "T", "anyarray": "A", "anycompatiblearray": "A", "anyelement": "E", "anycompatible": "E", "anynonarray": "T"}
# What a text parameter means, by function and position.
_MEANINGS = {
    r"(date_trunc|date_part|extract) 0": "unit",
    r"timezone 0|date_trunc 2": "zone",
    r"(regexp_\w+|substring|!?~\*?) 1": "regex",
    r"regexp_replace 3|regexp_(like|match|split)\w* 2": "flags",
    r"!?~~\*? 1": "like",
    r"(en|de)code 1|convert_\w+ 1": "encoding",
    r"format 0": "format",
    r"regexp_(count 3|substr 4|instr 5|replace 5)": "flags",
    r"to_number 1": "number_pattern",
    r"jsonb_set_lax 4": "treatment",
}


def quoted(text):
    return "NULL" if text is None else "'" + text.replace("'", "''") + "'"


class Generator:
    def __init__(self, connection, rng):
        self.rng, self.templates = rng, defaultdict(list)
        # Earlier expressions by type, which become operands.
        self.parts = defaultdict(list)
        self.type_names = dict(connection.execute(r"SELECT oid, regexp_replace(typname, '^_(.*)', '\1[]') FROM pg_type"))
        for kind, name, oids, variadic in connection.execute(_CATALOG):
            types = [
                _GENERIC.get(self.type_names[one], self.type_names[one]) for one in ([*oids[:-1], variadic, variadic] if variadic else oids)
            ]
            if set(types) <= {*VALUES, *_GENERIC.values()}:
                slots = [f"{{{_meaning(name, index, types)}}}" for index in range(len(types))]
                self.templates[kind].append(" ".join([*slots[:-1], name, slots[-1]]) if kind == "o" else f'"{name}"({", ".join(slots)})')

    def rows(self, count):
        return [[None if self.rng.random() < 0.12 else self.rng.choice(VALUES[kind]) for kind in COLUMNS.values()] for _ in range(count)]

    def expression(self):
        """Return the template's origin and the text."""
        origin, templates = self.rng.choice([("pg_proc", self.templates["f"]), ("pg_operator", self.templates["o"]), ("syntax", FORMS)])
        return origin, self._filled(self.rng.choice(templates))

    def _filled(self, template, *, is_varying=False):
        item = self.rng.choice(["int4", "text", "numeric"])
        bound = {"T": self.rng.choice(list(VALUES)), "E": item, "A": f"{item}[]"}
        return re.sub(r"\{(.*?)\}", lambda found: self._operand(bound.get(found[1], found[1]), is_varying), template)

    def _operand(self, kind, is_varying=False):
        rng = self.rng
        if kind not in VALUES:
            return self._special(kind)
        if rng.random() < 0.2:
            kind = rng.choice(next((one for one in _SAME_CATEGORY if kind in one), [kind]))
        if (draw := rng.random()) < 0.2 and (
            parts := [one for one in self.parts[kind][-30:] if not is_varying or re.search(r"_[ab]\b", one)]
        ):
            return f"({rng.choice(parts)})"
        kind = rng.choice([kind, "numeric(8,2)"]) if kind == "numeric" else kind
        if draw < 0.65 or is_varying:
            return rng.choice([name for name, own in COLUMNS.items() if own == kind])
        value = None if rng.random() < 0.05 else rng.choice(VALUES[kind])
        if draw < 0.8 and value and kind.startswith(("int", "num", "float")) and re.fullmatch(r"[-\d.e]+", value):
            return value
        return quoted(value) if draw > 0.9 else f"{quoted(value)}::{kind}"

    def _special(self, kind):
        choice, count = self.rng.choice, self.rng.randint(1, 4)
        if kind == "type":
            return choice(
                [*VALUES, "varchar(3)", "double precision", "timestamp with time zone", "decimal(5)", "real", "smallint", *_ROUNDED]
            )
        if kind == "parsed":
            return ", ".join(map(quoted, choice(_PARSED)))
        texts = {
            "unit": UNITS,
            "zone": ZONES,
            "flags": ["g", "i", "gi", "", "n"],
            "encoding": ["hex", "base64", "UTF8", "escape"],
            "format": ["%s, %L", "%s%%", "%2$s", "%I|%-5s|", "%2$4L%1$s%s"],
            "treatment": ["use_json_null", "delete_key", "return_target", "raise_exception"],
            "number_pattern": _NUMBER_PATTERNS,
            "time_pattern": [choice(["-", " ", ""]).join(choice(_TIME_PATTERNS) for _ in range(count))],
            "regex": ["".join(choice(_REGEX_PARTS) + choice([*[""] * 8, "*", "+", "?", "+?", "*?", "{2}"]) for _ in range(count))],
            "like": ["".join(choice(["%", "%", "_", "a", "b", "A", "\\_", "\\\\", "ö", "(a|b)", "."]) for _ in range(count))],
        }
        return quoted(choice(texts[kind]))

    def query(self):
        choice, kind = self.rng.choice, self.rng.choice(list(VALUES))
        template = choice(QUERIES)

        def aggregate():
            call = self._filled(choice(self.templates["a"]), is_varying=True)
            call = re.sub(r", text_.\)$", ", ';')", call) if call.startswith('"string') else call
            if "OVER" in template:
                return call
            if self.rng.random() < 0.15 and not re.search("numeric|interval|json|float", call):
                return call.replace("(", "(DISTINCT ", 1)
            return call[:-1] + " ORDER BY id)" if '_agg"' in call else call

        slots = {
            **dict.fromkeys("xy", lambda: self._operand(kind, is_varying=True)),
            "test": lambda: self._operand("bool", is_varying=True),
            "literal": lambda: quoted(choice(VALUES[kind])),
            "constant": lambda: f"{quoted(choice(VALUES[kind]))}::{kind}",
            "count": lambda: choice(["0", "2", "id", "id / 2 + 1"]),
            "aggregate": aggregate,
            "rows": lambda: self._filled(choice(self.templates["s"])),
            "direction": lambda: choice(["", "DESC", "NULLS FIRST", "DESC NULLS LAST"]),
            "set": lambda: choice(["UNION", "EXCEPT", "INTERSECT", "EXCEPT ALL", "INTERSECT ALL"]),
            "join": lambda: choice(["", "LEFT", "FULL"]),
            "sign": lambda: choice(["=", "=", "<", ">=", "<>"]),
            "rank": lambda: choice(["rank()", "dense_rank()", "percent_rank()", "cume_dist()"]),
            "time": lambda: choice(["date_a", "timestamp_a", "timestamptz_a"]),
            "distance": lambda: choice(["1 hour", "31 days", "1 month"]),
            "ordered": lambda: choice(["mode()", "percentile_disc(0.5)", "percentile_disc(0.3)", "percentile_cont(0.25)", _QUARTILES]),
        }
        return re.sub(r"\{(\w+)\}", lambda found: slots[found[1]](), template)


def _meaning(name, index, types):
    if types[index] != "text":
        return types[index]
    if name == "to_char":
        return "number_pattern" if types[0] in _SAME_CATEGORY[0] else "time_pattern"
    return next((meaning for pattern, meaning in _MEANINGS.items() if re.fullmatch(pattern, f"{name} {index}")), "text")
