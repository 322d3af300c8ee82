"""The column types of both databases, each with values that tell its rules from those of plain text."""


class Sql(str):
    """An expression instead of a constant."""


def each(types, values):
    return dict.fromkeys(types, values)


WORDS = [
    "a", "A", "a ", "b", "B", "ab", "a b", "a\t", "a_b", "", "Z", "z", "é", "E", "e", "É", "ä", "ß", "ss", "s", "10", "9", "я", "Я", "o'k",
]  # fmt: skip
CASED_WORDS = ["é", "É", "straße", "I", "i", "İ", "ı", "ΟΔΟΣ", "я", "a", "B", "o'k", "ab cD"]
LATIN_WORDS = [word for word in WORDS if word not in ("я", "Я")]
UUIDS = ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", "0000000f-0000-1000-8000-000000000001"]
UUIDS += ["00000001-0000-1000-8000-00000000000f", "ffffffff-ffff-4fff-bfff-ffffffffffff"]
FLOATS = ["0.1", "0.2", "-1.5", "3", "0", "1234.5", "0.001"]
INTEGERS = ["0", "-1", "9", "10", "127", "-128"]
DECIMALS = ["1.5", "1.50", "-0.25", "10", "9.99", "0"]
DAYS = ["2024-02-29", "1999-12-31", "1970-01-02", "2030-06-01"]
TIMESTAMPS = ["2024-02-29 10:00:00", "2024-02-29 10:00:00.5", "1999-12-31 23:59:59.999", "2024-03-31 02:30:00"]
TIMES = ["10:00:00", "09:59:59.5", "00:00:00", "23:59:59.999"]
ADDRESSES = ["10.0.0.9", "10.0.0.10", "10.0.0.9/32", "10.0.0.9/8", "10.0.0.0/24", "9.0.0.1", "::1", "2001:DB8::1/64", "::ffff:1.2.3.4"]
DOCUMENTS = ['{"b": 1, "a": 2}', '{"a":2,"b":1}', "[1, 2]", "10", "9", '"x"', "true", '{"w": "B"}', '{"w": "a"}', '{"w": "éß"}']

POSTGRES_SETUP = """
    CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION ltree;
    CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy, very', 'Angry');
    CREATE TYPE pair AS (n numeric, t text);
    CREATE TYPE floatrange AS RANGE (subtype = float8);
    CREATE DOMAIN email AS citext; CREATE DOMAIN code AS char(4); CREATE DOMAIN positive AS int; CREATE DOMAIN feeling AS mood;
    CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false)"""
MOODS = ["sad", "ok", "happy, very", "Angry"]
POSTGRES = {
    "boolean": ["true", "false"],
    **each(("smallint", "integer", "bigint", "positive"), INTEGERS),
    "oid": ["0", "9", "10", "4294967295"],
    **each(("real", "double precision"), [*FLOATS, "NaN", "Infinity"]),
    **each(("numeric(8, 2)", "numeric", "money"), [*DECIMALS, "1234.500", "-1000"]),
    **each(("text", "varchar(8)", "name", "char(4)", "bpchar", "code", "citext", "email"), WORDS),
    **each(('text COLLATE "en-x-icu"', 'char(4) COLLATE "en-x-icu"', "text COLLATE caseless"), WORDS),
    **each(('text COLLATE "C"', 'text COLLATE "tr-x-icu"', 'text COLLATE "el-x-icu"', 'varchar COLLATE "de-x-icu"'), CASED_WORDS),
    '"char"': ["a", "B", "1"],
    "bytea": ["\\x00", "\\xff", "\\x", "\\x0001"],
    "date": DAYS,
    **each(("time", "time(3)"), TIMES),
    "timetz": ["10:00:00+02", "08:00:00+00", "09:00:00-05"],
    **each(("timestamp", "timestamp(3)", "timestamptz"), TIMESTAMPS),
    "interval": ["1 mon", "30 days", "1 day", "24:00:00", "-00:00:01.5", "1 year 2 days"],
    "uuid": UUIDS,
    **each(("json", "jsonb"), DOCUMENTS),
    "jsonpath": ["$.a", "$[0]"],
    "xml": ["<a/>", "<b>1</b>"],
    **each(("mood", "feeling"), MOODS),
    "inet": ADDRESSES,
    "cidr": ["10.0.0.0/8", "10.0.0.0/24", "9.0.0.0/8", "10.0.0.9", "2001:db8::/32"],
    "macaddr": ["08:00:2b:01:02:03", "08-00-2B-01-02-03", "ff:00:00:00:00:00"],
    "macaddr8": ["08:00:2b:01:02:03:04:05", "ff:00:00:00:00:00:00:01"],
    "bit(1)": ["0", "1"],
    "bit(10)": ["0000000001", "0100000000", "0000000000", "1000000011"],
    "varbit": ["1", "01", "001", "10", "100000000"],
    "point": ["(1,2)", "(0.5,-1)"],
    "line": ["{1,2,3}", "{2,4,6}"],
    **each(("lseg", "box"), ["((0,0),(1,1))", "((1,1),(2,2))", "((0,0),(3,3))"]),
    **each(("path", "polygon"), ["((0,0),(1,1),(2,0))", "((0,0),(2,2),(4,0))"]),
    "circle": ["<(0,0),1>", "<(5,5),1>", "<(0,0),2>"],
    **each(("int4range", "int8range", "floatrange"), ["[1,10)", "[1,9]", "[2,3)", "[10,11)", "empty"]),
    "numrange": ["[1.0,2)", "[1.00,2)", "[10,11)", "[9,10)"],
    **each(("daterange", "tsrange", "tstzrange"), ["[2024-01-01,2024-02-01)", "(,2024-01-01)", "[2023-01-01,)"]),
    "int4multirange": ["{[1,3)}", "{[1,2),[2,3)}", "{}"],
    "tsvector": ["b a", "a b", "c"],
    "tsquery": ["a & b", "a | b"],
    "pg_lsn": ["0/10", "0/9", "A/0"],
    "xid8": ["9", "10"],
    "tid": ["(9,1)", "(10,1)"],
    "pg_snapshot": ["10:20:10,14", "9:9:"],
    "regclass": ["pg_class", "pg_type"],
    "hstore": ["a=>1, b=>2", "b=>2, a=>1", "c=>NULL", "", r'aa=>"q\"\\", é=>"", z=>"NULL"'],
    "ltree": ["a.b", "a", "a_b", "B.a", "ab"],
    "pair": ["(1.0,a)", "(1.00,a)", "(10,b)", "(9,b)"],
    "integer[]": ["{1,2}", "{10}", "{9,NULL}", "{}"],
    **each(("numeric[]", "money[]", "oid[]"), ["{10,9}", "{9,NULL}", "{}"]),
    "bit(1)[]": ["{1,0}", "{0}"],
    "hstore[]": ['{"b=>1, aa=>2"}', "{NULL}"],
    "point[]": ['{"(1,2)"}', "{}"],
    "real[]": ["{0.1,0.2}", "{3}"],
    **each(("text[]", "citext[]", "char(4)[]", 'text[] COLLATE "en-x-icu"'), ["{a,B}", "{A,b}", "{a}", "{}", "{b,NULL}"]),
    "mood[]": ["{sad,ok}", "{ok}", "{Angry}", "{sad}"],
    "uuid[]": [f"{{{text}}}" for text in UUIDS],
    "inet[]": ["{10.0.0.9}", "{10.0.0.10}", "{10.0.0.9/32}"],
    "integer[][]": ["{{1,2},{3,4}}", "{{10,2},{3,4}}", "{{9,2},{3,4}}"],
}

COLLATIONS = ["general_ci", "general_nopad_ci", "bin", "nopad_bin", "unicode_ci", "unicode_520_ci", "uca1400_ai_ci", "german2_ci"]
MARIADB = {
    **each(("tinyint", "smallint", "mediumint", "int", "bigint"), INTEGERS),
    "boolean": ["0", "1", "2"],
    "tinyint unsigned": ["0", "9", "255"],
    "smallint unsigned": ["0", "9", "65535"],
    "mediumint unsigned": ["0", "9", "16777215"],
    "int unsigned": ["0", "9", "4294967295"],
    "bigint unsigned": ["0", "9", "18446744073709551615", "9223372036854775808"],
    "decimal(8, 2)": DECIMALS,
    **each(("float", "double"), FLOATS),
    "bit(1)": ["\0", "\1"],
    "bit(16)": ["ab", "ba", "\0a"],
    "date": DAYS,
    **each(("datetime(3)", "datetime(6)", "timestamp(3) NULL"), TIMESTAMPS),
    "time(3)": [*TIMES, "100:00:00", "-01:00:00"],
    "year": ["1999", "2024"],
    **each(("char(4)", "text"), WORDS),
    **{f"varchar(8) COLLATE utf8mb4_{name}": WORDS for name in COLLATIONS},
    "varchar(8) COLLATE utf8mb3_general_ci": WORDS,
    **each(("varchar(8) COLLATE latin1_swedish_ci", "varchar(8) COLLATE latin1_bin"), LATIN_WORDS),
    **each(("varbinary(8)", "blob"), ["a", "A", "a ", "b"]),
    "binary(2)": ["ab", "AB", "b"],
    "enum('sad', 'ok', 'happy, very', 'Angry')": [*MOODS, "OK"],
    "set('write', 'read', 'Admin')": ["read", "write", "write,read", "read,write", "Admin", ""],
    "json": DOCUMENTS,
    "geometry": [Sql("POINT(1, 2)"), Sql("ST_GeomFromText('LINESTRING(0 0, 1 1)', 4326)")],
    "uuid": UUIDS,
    "inet4": ["10.0.0.9", "10.0.0.10", "9.0.0.1"],
    "inet6": ["::1", "2001:DB8::1", "2001:db8::1", "a::", "::ffff:1.2.3.4", "::1.2.3.4", "1:0:2:3:4:5:6:7"],
}
