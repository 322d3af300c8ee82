"""Generates tables with a column of every type, with usual and awkward values. Each value is SQL."""

TEXTS = ["", " ", "plain", "Žižkov 東京 🦆", "\\N", "\\.", "a\\\\nb\\", "tab\tline\nreturn\r\b\f\v\x01\x85\u2028", "it's 100% {0}", "NULL"]


def texts(*values):
    return ["'" + str(value).replace("'", "''") + "'" for value in values]


def words(text):
    return texts(*text.split("|"))


def integers(bits):
    limit = 2 ** (bits - 1)
    near = [sign * 2**power + step for power in (0, 6, 13, 20, 27, 41, 55, bits - 1) for sign in (1, -1) for step in (-1, 0)]
    return texts(*(number for number in near if -limit <= number < limit))


DECIMALS = words("0|0.01|-0.01|1.27|1.28|-1.28|-1.29|327.68|9999999999.99|-9999999999.99")
FLOATS = words("0|-0.0|0.1|1e-30|3.4e38|16777217")
TIMESTAMPS = words("2026-03-29 02:30:00.123456|1970-01-01 00:00:01|2000-02-29 00:00:00|2037-12-31 23:59:59.9")
FAR_TIMES = words("1969-12-31 23:59:58.75|0044-03-15 12:00 BC|20000-01-01|infinity|-infinity")
DOCUMENTS = texts("null", "{}", '{"b": [1, 2.50, "\\n\\"é"], "a": 1e3}', '"\\\\N"')
POSTGRES_SETUP = (
    "CREATE TYPE mood AS ENUM ('sad', 'a b')",
    "CREATE TYPE pair AS (n int, s text)",
    "CREATE DOMAIN amount AS numeric(12, 2)",
)
POSTGRES = {
    "smallint": integers(16), "int": integers(32), "bigint": integers(64), "oid": words("0|4294967295"), "boolean": words("t|f"),
    "real": FLOATS + words("NaN|-Infinity"), "float8": FLOATS + words("NaN|Infinity|5e-324"), "money": DECIMALS, "amount": DECIMALS,
    "numeric(12, 2)": DECIMALS + words("NaN"), "numeric(20)": integers(64), "numeric(90, 30)": DECIMALS + words("1e-30|1e59"),
    "numeric": DECIMALS + words("1.500|1e40"), "text": [*texts(*TEXTS), "repeat('long', 3000)"], "varchar(40)": texts(*TEXTS),
    "char(30)": texts(*TEXTS), '"char"': words("a|\\"), "name": texts(*TEXTS), "bytea": words("|\\x005c0a09ff"),
    "json": DOCUMENTS + texts("[\n\t1]"), "jsonb": DOCUMENTS, "xml": texts("<a>\n</a>"), "uuid": [f"md5('{n}')::uuid" for n in range(3)],
    "date": TIMESTAMPS + FAR_TIMES, "timestamp": TIMESTAMPS + FAR_TIMES, "timestamp(3)": TIMESTAMPS + FAR_TIMES,
    "timestamptz": TIMESTAMPS + FAR_TIMES, "timestamptz(0)": TIMESTAMPS, "time": words("00:00|24:00|01:02:03.000004"),
    "time(2)": words("01:02:03.45"), "timetz": words("00:00+14|23:59:59.5-05:30"), "interval": words("0|-1 year 2 days 0.5 s"),
    "bit": words("0|1"), "bit(9)": words("000000000|100000001"), "varbit": words("|010"), "inet": words("10.0.0.1|::1/64"),
    "cidr": words("10.0.0.0/8"), "macaddr": words("08:00:2b:01:02:03"), "point": words("(1.5,-2)"), "box": words("(0,0),(1,1)"),
    "circle": words("<(0,0),1>"), "polygon": words("(0,0),(1,1),(1,0)"), "int4range": words("empty|[1,5)"),
    "tstzrange": words("[2020-01-01,)"), "tsvector": words("a:1 b"), "pg_lsn": words("0/1"), "mood": words("sad|a b"),
    "pair": words('(,)|(1,"a\\\\b")'), "int[]": words("{}|{1,NULL,-3}|{7}|{{1},{2}}"), "text[]": words('{}|{"a\\\\b","NULL",NULL,"\t"}'),
    "numeric(5, 1)[]": words("{1.5,NULL}|{}"), "timestamptz[]": words("{2020-01-01,infinity}"), "mood[]": words("{sad}|{}|{sad,NULL}"),
}  # fmt: skip
MYSQL_TEXTS = [text.replace("\\", "\\\\") for text in texts(*TEXTS)]
BLOBS = ["''", "x'005c0aff'"]
MYSQL = {
    "tinyint": integers(8), "smallint": integers(16), "mediumint": integers(24), "int": integers(32), "bigint": integers(64),
    "int unsigned": words("0|4294967295"), "bigint unsigned": texts(0, 2**63, 2**64 - 1), "boolean": words("0|1|7"), "float": FLOATS,
    "double": FLOATS, "decimal(12, 2)": DECIMALS, "decimal(65, 30)": DECIMALS, "year": words("0000|1901|2155"),
    "date": words("1000-01-01|2024-02-29|9999-12-31|0000-00-00"), "datetime": TIMESTAMPS + words("2020-00-01"), "datetime(6)": TIMESTAMPS,
    "timestamp(3)": TIMESTAMPS, "time(6)": words("-838:59:59|00:00:00|25:01:02.000003"), "char(30)": MYSQL_TEXTS,
    "varchar(40)": MYSQL_TEXTS, "varchar(9) CHARACTER SET latin1": words("é|"), "text": [*MYSQL_TEXTS, "repeat('long', 3000)"],
    "binary(6)": BLOBS, "varbinary(6)": BLOBS, "blob": BLOBS, "bit": ["0", "1"], "bit(9)": ["0", "257"], "enum('a', 'b c')": words("a|b c"),
    "set('a', 'b')": words("|a,b"), "json": words('null|{"b": [1, 2.5], "a": "é"}'), "point": ["POINT(1, 2)"],
    "geometry": ["ST_GeomFromText('LINESTRING(0 0, 1 1)')"],
}  # fmt: skip


class GeneratedTable:
    """Its key has a string and a number, in another order than its columns."""

    def __init__(self, rng, name, types, key_texts):
        self.name, self._rng, self._key_texts = name, rng, key_texts
        self._columns = [(kind, values, rng.choice(["NOT NULL", "NULL", "NULL"])) for kind, values in types]

    def create(self):
        columns = ", ".join(f"c{index} {kind} {nulls}" for index, (kind, _, nulls) in enumerate(self._columns))
        return f"CREATE TABLE {self.name} (id int, {columns}, tag varchar(40), PRIMARY KEY (tag, id))"

    def _values(self):
        return [self._rng.choice([*values, "NULL"] if nulls == "NULL" else values) for _, values, nulls in self._columns]

    def insert(self, ids):
        rows = (f"({number}, {', '.join(self._values())}, {self._rng.choice(self._key_texts)})" for number in ids)
        return f"INSERT INTO {self.name} VALUES {', '.join(rows)}"

    def update(self, condition):
        index, value = self._rng.choice(list(enumerate(self._values())))
        return f"UPDATE {self.name} SET c{index} = {value} WHERE {condition}"


def generated_tables(rng, count, *, is_postgres):
    """Each type is in one of the tables."""
    types = list((POSTGRES if is_postgres else MYSQL).items())
    rng.shuffle(types)
    key_texts = texts(*TEXTS) if is_postgres else MYSQL_TEXTS
    return [GeneratedTable(rng, f"t{index}", types[index::count], key_texts) for index in range(count)]
