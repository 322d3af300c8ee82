"""Generates the indexed reads of a table `t` with a unique `id`. The result of each has a single correct order."""


def condition(rng, column, literals):
    first, second, third = (rng.choice(literals[column]) for _ in range(3))
    forms = [
        *[f"{column} = {first}"] * 3,
        f"{column} IN ({first}, {second}, {third})",
        f"{column} {rng.choice(('<', '<=', '>', '>='))} {first}",
        f"{column} BETWEEN {first} AND {second}",
        f"({column} < {first} OR {column} = {second})",
        f"{column} IS {rng.choice(('', 'NOT '))}NULL",
    ]
    return rng.choice(forms)


def sort_key(rng, column):
    return column + rng.choice(("", " DESC")) + rng.choice(("", "", " NULLS FIRST", " NULLS LAST"))


def query(rng, indexes, literals):
    """`indexes` has the columns of each index as text, and `literals` some constants for each column."""
    columns = rng.choice(indexes).split()
    limited_count = rng.randrange(len(columns) + 1)
    conditions = [condition(rng, column, literals) for column in columns[:limited_count]]
    if rng.random() < 0.3:
        conditions.append(condition(rng, rng.choice(list(literals)), literals))
    sorted_columns = columns[rng.randrange(limited_count + 1) :][: rng.randint(1, 3)]
    sorted_columns += rng.sample(list(literals), rng.choice((0, 0, 0, 1)))
    order = ", ".join(sort_key(rng, column) for column in dict.fromkeys([*sorted_columns, "id"]))
    page = f"LIMIT {rng.choice((1, 2, 5, 20))} OFFSET {rng.choice((0, 0, 1, 7))}"
    where = " AND ".join(conditions) or "true"
    first, value = columns[0], rng.choice(literals[columns[0]])
    same = f"u.{first} = t.{first}"
    forms = [
        *[f"SELECT * FROM t WHERE {where} ORDER BY {order} {page}"] * 6,
        f"SELECT * FROM t WHERE {where} ORDER BY id",
        f"SELECT count(*) FROM (SELECT id FROM t WHERE {where} {page}) page",
        f"SELECT id FROM t WHERE {first} > {value} OR ({first} = {value} AND id > 9) ORDER BY {first}, id LIMIT 5",
        f"SELECT id, EXISTS (SELECT 1 FROM t u WHERE {same} AND u.id % 7 = t.id % 5) FROM t WHERE {where} ORDER BY {order} {page}",
        f"SELECT t.id, u.id FROM t JOIN t u ON {same} WHERE t.id = {rng.randrange(30)} ORDER BY {sort_key(rng, 'u.id')} {page}",
        f"SELECT t.id, u.id FROM t LEFT JOIN t u ON u.id = t.id + 1 ORDER BY {sort_key(rng, f't.{first}')}, t.id {page}",
        f"SELECT t.id, u.id FROM t u JOIN t ON u.id = t.id * 2 ORDER BY {sort_key(rng, f't.{first}')}, t.id {page}",
        f"SELECT id FROM t WHERE {first} IN (SELECT {first} FROM t WHERE id IN (1, 2, {rng.randrange(30)})) ORDER BY id",
        f"SELECT id FROM t WHERE {first} = (SELECT {first} FROM t WHERE id = {rng.randrange(30)}) ORDER BY id",
        f"SELECT DISTINCT ON ({first}) id FROM t WHERE {where} ORDER BY {sort_key(rng, first)}, id LIMIT 2",
    ]
    return rng.choice(forms)
