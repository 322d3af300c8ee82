"""Column types with extreme and random values, as SQL literals, for the round-trip tests."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

TEXTS = ("", " padded ", "NULL", 'quote" back\\slash, {brace}', "it's 100%s :x", "größe 🐛", "line\nbreak\ttab")


@dataclass(frozen=True)
class Sample:
    """`needs` names what a path must preserve for these values: see `samples_for`."""

    type: str
    extremes: tuple[str, ...]
    random: Callable[[Random], object] | None = None
    needs: str = ""

    def value(self, rng: Random, row: int) -> str | None:
        """Each extreme value once, then null, then random values."""
        if row <= len(self.extremes):
            return (*self.extremes, None)[row]
        return str(self.random(rng)) if self.random else rng.choice(self.extremes)


def samples_for(samples, lacks):
    """The samples that need none of the capabilities in `lacks`."""
    return [sample for sample in samples if not set(sample.needs.split()) & set(lacks.split())]


def integers(name, bits, *, is_signed=True, needs=""):
    low, high = (-(1 << bits - 1), (1 << bits - 1) - 1) if is_signed else (0, (1 << bits) - 1)
    return Sample(name, (str(low), str(high), "0"), lambda rng: rng.randint(low, high), needs)


def decimals(name, digits, scale):
    def random(rng):
        return f"{rng.randrange(-(10**digits) + 1, 10**digits)}e-{scale}"

    largest = f"{'9' * (digits - scale)}.{'9' * scale}"
    return Sample(name, (largest, f"-{largest}", "0", f"0.{'0' * (scale - 1)}1" if scale else "1"), random, "logical")


def text(rng):
    return "".join(rng.choice("ab ,\"'\\{}ü🐛\n") for _ in range(rng.randrange(12)))


def day(rng):
    return f"{rng.randint(1000, 9999)}-{rng.randint(1, 12):02}-{rng.randint(1, 28):02}"


def clock(rng, digits):
    return f"{rng.randrange(24):02}:{rng.randrange(60):02}:{rng.randrange(60):02}.{rng.randrange(10**digits):0{digits}}"


def timestamp(digits, zone=""):
    return lambda rng: f"{day(rng)} {clock(rng, digits)}{zone}"


DOUBLES = ("1.7976931348623157e308", "-2.2250738585072014e-308", "0.1", "0")
DOCUMENTS = ('{"a": [1, null, {"b": "ü"}]}', '"text"', "null", "12345678901234567890123456789.123456789", "[]")
POSTGRESQL_SETUP = (
    "CREATE TYPE mood AS ENUM ('sad', 'so so')",
    "CREATE TYPE pair AS (a int, b text)",
    "CREATE DOMAIN amount AS numeric(8, 2)",
    "CREATE DOMAIN amounts AS amount[]",
    "CREATE EXTENSION hstore",
)
# logical: schema names and decimal scales. cdc: Debezium's types. infinity: infinite dates.
# nan: floats that are not finite. nulls: null arrays and null elements.
POSTGRESQL = (
    Sample("boolean", ("t", "f")),
    integers("smallint", 16),
    integers("integer", 32),
    integers("bigint", 64),
    integers("oid", 32, is_signed=False),
    Sample("real", ("3.4028235e38", "1e-45", "0.1"), lambda rng: rng.uniform(-1e6, 1e6)),
    Sample("double precision", (*DOUBLES, "5e-324"), lambda rng: rng.uniform(-1e15, 1e15)),
    *(Sample(name, ("NaN", "Infinity", "-Infinity"), needs="nan") for name in ("real", "double precision")),
    decimals("numeric(38, 9)", 38, 9),
    decimals("numeric(90, 45)", 90, 45),
    decimals("numeric(29, 0)", 29, 0),
    decimals("amount", 8, 2),
    Sample("numeric", ("123456789012345678901234567890.123456789012345678901", "-0.000000000000000000001", "100", "0"), needs="logical"),
    Sample("numeric(3, -2)", ("99900", "-100"), needs="logical"),
    Sample("money", ("92233720368547758.07", "-92233720368547758.08", "0.01"), needs="logical"),
    Sample("text", TEXTS, text),
    Sample("varchar(40)", TEXTS, text),
    Sample("char(4)", ("ab", "", "abcd")),
    Sample('"char"', ("x",)),
    Sample("bytea", ("\\x", "\\x00ff5c"), lambda rng: f"\\x{rng.randbytes(20).hex()}"),
    Sample("bit(1)", ("0", "1")),
    Sample("bit(11)", ("00000000001", "10000000000"), lambda rng: f"{rng.getrandbits(11):011b}"),
    Sample("varbit", ("", "0010")),
    Sample("date", ("0001-01-01", "9999-12-31", "1969-12-31"), day),
    Sample("date", ("infinity", "-infinity"), needs="infinity"),
    Sample("date", ("4713-01-01 BC", "0001-12-31 BC", "5874897-12-31"), needs="cdc"),
    Sample("time(3)", ("00:00:00", "23:59:59.999"), lambda rng: clock(rng, 3), "logical"),
    Sample("time", ("24:00:00", "23:59:59.999999"), lambda rng: clock(rng, 6), "cdc logical"),
    Sample("timetz", ("00:00:00+00", "24:00:00+00", "12:00:00.000001+00")),
    Sample("timestamp(3)", ("0001-01-01 00:00:00", "9999-12-31 23:59:59.999", "1969-12-31 23:59:59.999"), timestamp(3)),
    Sample("timestamp(3)", ("infinity", "-infinity"), needs="infinity"),
    Sample("timestamp", ("infinity", "4713-01-01 00:00:00.000001 BC", "294246-12-31 23:59:59.999999"), timestamp(6), "cdc logical"),
    Sample("timestamptz(3)", ("1800-01-01 00:00:00+00", "2024-03-10 07:00:00.001+00"), timestamp(3, "+05:30")),
    Sample("timestamptz", ("-infinity", "0001-06-01 00:00:00+00 BC", "0044-03-15 12:00:00+00 BC", "12345-01-01 00:00:00+00"), needs="cdc"),
    Sample("interval", ("0", "-1 day -00:00:00.000001", "100000 days 23:59:59.999999", "-0.5 seconds"), needs="logical"),
    Sample("json", DOCUMENTS),
    Sample("jsonb", DOCUMENTS),
    Sample("xml", ("<a b='1'>ü</a>",)),
    Sample("uuid", ("00000000-0000-0000-0000-000000000000", "ffffffff-ffff-ffff-ffff-ffffffffffff")),
    Sample("inet", ("10.0.0.1", "10.0.0.1/8", "::1")),
    Sample("cidr", ("10.0.0.0/8",)),
    Sample("macaddr", ("08:00:2b:01:02:03",)),
    Sample("int4range", ("[1,5)", "empty", "(,)")),
    Sample("tstzrange", ("[2024-01-01 00:00:00+00,infinity)",)),
    Sample("point", ("(1.5,-1e300)",)),
    Sample("box", ("(1,1),(0,0)",)),
    Sample("tsvector", ("'a':1 'b'",)),
    Sample("mood", ("sad", "so so")),
    Sample("pair", ('(1,"a b")', "(,)")),
    Sample("hstore", ('"a"=>"1", "b \\" c"=>NULL', "")),
    Sample("integer[][]", ("{{1,2},{3,NULL}}", "{}")),
    Sample("integer[]", ("{}", "{NULL,-2147483648}"), needs="nulls"),
    Sample("text[]", ('{"",NULL,"NULL","a,b","\\"\\\\{}", " "}', "{}"), needs="nulls"),
    Sample("bytea[]", ('{"\\\\x00ff",NULL}',), needs="nulls"),
    Sample("jsonb[]", ('{"{\\"a\\": 1}","null",NULL,"[1]"}',), needs="nulls"),
    Sample("timestamptz(3)[]", ('{"2024-01-01 00:00:00.5+00",NULL}',), needs="nulls"),
    Sample("date[]", ("{1990-05-17}",), needs="nulls"),
    Sample("numeric[]", ("{1.5,NULL,100}",), needs="nulls"),
    Sample("mood[]", ('{sad,"so so"}',), needs="nulls"),
    Sample("amounts", ("{1.50,NULL}",), needs="nulls"),
)
MARIADB = (
    Sample("BOOLEAN", ("0", "1")),
    *(integers(name, bits) for name, bits in (("TINYINT", 8), ("SMALLINT", 16), ("MEDIUMINT", 24), ("INT", 32), ("BIGINT", 64))),
    *(integers(f"{name} UNSIGNED", bits, is_signed=False) for name, bits in (("TINYINT", 8), ("SMALLINT", 16), ("INT", 32))),
    integers("BIGINT UNSIGNED", 64, is_signed=False, needs="logical"),
    Sample("FLOAT", ("1.5", "-3e38", "0.1")),
    Sample("DOUBLE", DOUBLES, lambda rng: rng.uniform(-1, 1)),
    decimals("DECIMAL(65, 30)", 65, 30),
    decimals("DECIMAL(29, 0)", 29, 0),
    *(Sample(f"{name} CHARACTER SET utf8mb4", TEXTS, text) for name in ("VARCHAR(40)", "TEXT", "LONGTEXT")),
    *(Sample(name, ("", "\0ü\\"), text) for name in ("VARBINARY(60)", "BLOB", "LONGBLOB")),
    Sample("BIT(16)", ("ab", "\0\1")),
    Sample("DATE", ("1000-01-01", "9999-12-31"), day),
    Sample("TIME(3)", ("00:00:00", "23:59:59.999"), lambda rng: clock(rng, 3), "logical"),
    Sample("DATETIME(3)", ("1000-01-01 00:00:00", "9999-12-31 23:59:59.999"), timestamp(3)),
    Sample("TIMESTAMP(3) NULL", ("1970-01-02 00:00:01", "2038-01-18 03:14:07.999")),
    Sample("YEAR", ("1901", "2155")),
    Sample("ENUM('a', 'b c')", ("a", "b c")),
    Sample("SET('a', 'b')", ("", "a,b")),
    Sample("JSON", DOCUMENTS),
)
SQLITE = (
    Sample("BOOLEAN", ("0", "1")),
    integers("INTEGER", 64),
    Sample("REAL", DOUBLES, lambda rng: rng.uniform(-1, 1)),
    Sample("NUMERIC", ("0.123456789012345", "-1e300")),
    decimals("NUMERIC(12, 2)", 12, 2),
    Sample("TEXT", TEXTS, text),
    Sample("BLOB", ("", "\0ü\\"), text),
    Sample("DATE", ("0001-01-01", "9999-12-31"), day),
    Sample("TIME", ("00:00:00.000000", "23:59:59.999000"), lambda rng: f"{clock(rng, 3)}000", "logical"),
    Sample("DATETIME", ("0001-01-01 00:00:00.000000", "9999-12-31 23:59:59.999000"), timestamp(3, "000")),
    Sample("JSON", (DOCUMENTS[0], '"text"', "null", "[]")),
)
