"""Generates valid SQL folders from a few names, so that two of them share most of their objects and differ in some."""


def sql_folder(rng, prefix, topics):
    """Return the text of each file name. `prefix` is an unquoted SQL name that starts the names of all objects and their topics."""
    if not topics:
        return {}
    statements = []

    def sometimes(usual, *others, chance=0.2):
        return rng.choice(others) if rng.random() < chance else usual

    def add(kind, name, body, *, setting=None, chance=0.65):
        if rng.random() >= chance:
            return False
        options = ["CREATE {}", "create {} if not exists", *["CREATE /* ; */ OR REPLACE {}"] * (kind not in ("TYPE", "INDEX"))]
        text = f"{rng.choice(options).format(kind)} {sometimes(prefix + name, (prefix + name).upper())} -- {name}\n  {body};\n"
        text = text.replace("@", prefix).replace(" FROM ", rng.choice([" FROM ", "\n  from "]))
        statements.append(f"SET '{setting[0]}' = '{setting[1]}';\n{text}UNSET '{setting[0]}';\n" if setting else text)
        return True

    def where():
        return sometimes("", " WHERE n > 1", " WHERE k <> 'é;'")

    number = "@number" if add("TYPE", "number", f"AS {sometimes('INT', 'BIGINT', chance=0.05)}") else "INT"
    add("TYPE", "pair", f"AS STRUCT<a {number}, b {sometimes('STRING', 'BYTES')}>")
    topic, extra = sometimes(min(topics), *sorted(topics), chance=0.1), sometimes("", ", note STRING", chance=0.15)
    layout = f"WITH (KAFKA_TOPIC = '{topic}', VALUE_FORMAT = 'JSON')"
    add("TABLE", "latest", f"(k STRING PRIMARY KEY, {sometimes('n INT', 'm BIGINT', 'n INT, m INT')}) {layout}")
    if add("STREAM", "events", f"(k STRING KEY, n {number}{extra}) {layout}", chance=0.95):
        guarantee = sometimes(None, ("processing.guarantee", "exactly_once_v2"))
        add("STREAM", "copy", f"AS SELECT {sometimes('*', 'k, n')} FROM @events{where()}", setting=guarantee)
        kind, aggregate = sometimes("TABLE", "MATERIALIZED VIEW", chance=0.05), sometimes("COUNT(*)", "SUM(n)", chance=0.05)
        dialect = ("ksql.dialect", "ksqldb") if kind == "TABLE" else None
        add(kind, "counts", f"AS SELECT k, {aggregate} AS c FROM @events{where()} GROUP BY k", setting=dialect)
        has_plain = add("VIEW", "plain", f"AS SELECT * FROM @events{where()}")
        source = sometimes("@events", "@plain") if has_plain else "@events"
        setting = sometimes(None, ("ksql.arithmetic", "ksqldb"), *[("ksql.dialect", "standard")] * (source == "@events"))
        columns = sometimes(["COUNT(*) AS c"], ["COUNT(*) AS c", "MAX(n) AS m"])
        if add("MATERIALIZED VIEW", "totals", f"AS SELECT k, {', '.join(columns)} FROM {source}{where()} GROUP BY k", setting=setting):
            add("INDEX", "index", f"ON @totals ({columns[-1][-1]})")
            add("MATERIALIZED VIEW", "large", f"AS SELECT {sometimes('k, c', '*')} FROM @totals WHERE c > 1", chance=0.3)
    files = {}
    for text in rng.sample(statements, len(statements)):
        name = rng.choice(["a.sql", "b.sql", "c.sql"])
        files[name] = files.get(name, "") + text
    return files
