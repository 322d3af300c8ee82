CREATE EXTENSION citext;
CREATE EXTENSION hstore;
CREATE SCHEMA billing;
CREATE SCHEMA reports;
CREATE TYPE tier AS ENUM ('free', 'pro plus');
CREATE TYPE billing.state AS ENUM ('open', 'paid');
CREATE DOMAIN code AS varchar(8) NOT NULL DEFAULT 'none' CHECK (VALUE <> '');
CREATE FUNCTION len(text) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 7';

CREATE TABLE customers (
    id serial PRIMARY KEY,
    gone int,
    email citext NOT NULL UNIQUE,
    name varchar(40) COLLATE "POSIX",
    country char(2) DEFAULT 'CZ',
    tier tier NOT NULL DEFAULT 'free',
    tiers tier[],
    code code,
    address inet,
    "Last Seen" timestamptz(3) DEFAULT now()
);
ALTER TABLE customers DROP COLUMN gone;
COMMENT ON TABLE customers IS 'Those who pay';
COMMENT ON COLUMN customers.email IS 'It''s unique';
CREATE INDEX by_name ON customers (lower(name), id DESC NULLS LAST) WHERE tier <> 'free';
CREATE INDEX by_prefix ON customers (name varchar_pattern_ops) INCLUDE (country) WITH (fillfactor = 70);
INSERT INTO customers VALUES
    (1, 'Ada@example.com', 'Ada', 'GB', 'pro plus', '{free,"pro plus",NULL}', 'a', '10.0.0.1', '2026-03-01 20:00:00.123Z'),
    (2, 'bo@example.com', NULL, 'C', 'free', '{}', 'b', '2001:db8::1/64', NULL);

CREATE TABLE "order" (
    id bigint GENERATED ALWAYS AS IDENTITY (START 10 INCREMENT 5) PRIMARY KEY,
    customer int NOT NULL REFERENCES customers ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
    parent bigint REFERENCES "order" ON UPDATE SET NULL,
    token uuid,
    quantity smallint CONSTRAINT positive CHECK (quantity > 0 AND quantity < 100),
    price numeric(10, 2),
    doubled numeric GENERATED ALWAYS AS (price * 2) STORED,
    details jsonb,
    tags varchar(10)[],
    CONSTRAINT once UNIQUE NULLS NOT DISTINCT (token, customer)
);
COMMENT ON CONSTRAINT positive ON "order" IS 'No returns';
CREATE INDEX by_details ON "order" USING gin (details jsonb_path_ops);
CREATE INDEX by_customer ON "order" (customer, price DESC);
INSERT INTO "order" (customer, token, quantity, price, details, tags) VALUES
    (1, md5('a')::uuid, 2, 9.5, '{"lines": [{"sku": "a", "n": 1}, {"sku": "b", "n": 3}]}', '{new,"a b"}'), (1, NULL, 1, 20, '[]', NULL);

CREATE SEQUENCE tickets INCREMENT 50;
CREATE SEQUENCE billing.numbers AS smallint MINVALUE -3 MAXVALUE 900 START 7 CACHE 4 CYCLE;
CREATE TABLE billing.invoices (
    year int, number int DEFAULT nextval('billing.numbers'), "order" bigint REFERENCES "order", state billing.state, period daterange,
    PRIMARY KEY (number, year), EXCLUDE USING gist (period WITH &&)
);
CREATE TABLE billing."Lines" (
    id int PRIMARY KEY, year int, number int, FOREIGN KEY (year, number) REFERENCES billing.invoices (year, number) MATCH FULL
);
INSERT INTO billing.invoices VALUES (2026, 1, 10, 'paid', '[2026-01-01,2026-02-01)');

CREATE TABLE samples (
    id int PRIMARY KEY, score real, scores real[], smalls smallint[], network cidr, addresses inet[], mac macaddr, ints int4range,
    longs int8range, amounts numrange, times tsrange, instants tstzrange, spans int4multirange, clock timetz, flags bit(3), mask varbit,
    place point, outline polygon, route path, area circle, cash money, pairs hstore, words tsvector, page xml, object oid,
    grid int[][], log pg_lsn, wait interval, data bytea, day date, at time(2), raw json, weight double precision, yes boolean
);
INSERT INTO samples VALUES (
    1, 1.5e6, '{0.1,NULL,1e-7}', '{1,-2}', '10.1.0.0/16', '{10.0.0.1/8,::1}', '08:00:2b:01:02:03', '[1,5)', '(,9]', '(1.5,2.25]',
    '[2026-01-01 10:00,)', '[2026-01-01 10:00+02,2026-06-01Z)', '{[1,3),[7,9)}', '10:30:00.5-03:30', '101', '1100110011', '(1.5,-2)',
    '((0,0),(1,1),(2,0))', '[(0,0),(1,1)]', '<(1,2),3>', -12.34, '"a b"=>"\"q", c=>NULL', 'fat:2A,4 ''it''''s''', '<a/>', 4000000000,
    '{{1,2,3},{4,NULL,6}}', '16/B374D848', '1 day 2 hours', '\x00ff', '2026-03-01', '10:00:00.25', '{"a":  1}', 0.1, true
);
INSERT INTO samples (id, score, ints, instants, spans, mask) VALUES (2, 'NaN', 'empty', '(,)', '{}', '');

CREATE VIEW paying AS
    SELECT c.id, c.name, c.tier, sum(o.price) AS total, c.name::varchar(2) AS initials
    FROM customers c JOIN "order" o ON o.customer = c.id LEFT JOIN billing.invoices i ON i."order" = o.id
    WHERE c.tier IN ('free', 'pro plus') AND i.state IS DISTINCT FROM 'open' AND c.name IN ('Ada', 'Bo') AND c.name LIKE 'A%' AND o.price BETWEEN 1 AND 100.5 GROUP BY c.id, c.name, c.tier;
CREATE VIEW reports.top (who, total) AS
    WITH customers AS (SELECT * FROM paying) SELECT c.name, c.total FROM customers c
    WHERE EXISTS (SELECT FROM public.customers p WHERE p.id = c.id) UNION ALL SELECT 'none', 0 ORDER BY 2 DESC LIMIT 5;
CREATE VIEW reports.own_function AS SELECT len(name) FROM customers;
CREATE VIEW reports.searched AS SELECT id FROM samples WHERE words @@ 'fat';
CREATE VIEW reports.system AS SELECT relname FROM pg_class;
CREATE MATERIALIZED VIEW reports.stored AS SELECT count(*) FROM customers;
