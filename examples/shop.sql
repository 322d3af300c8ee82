-- The database that the Flink and Spark recipes follow. Its rows have awkward names and values on purpose.
CREATE TYPE mood AS ENUM ('sad', 'happy');

CREATE TABLE orders (
  id int PRIMARY KEY, shop text, amount numeric(12, 2) NOT NULL, placed timestamptz NOT NULL, packed timestamp, due date, cutoff time, note text
);
INSERT INTO orders
SELECT n, (ARRAY['berlin', 'lagos', NULL])[n % 3 + 1], n * 10.25, timestamptz '2026-10-25 00:30:00.000001Z' + n * interval '10 min 0.123456 s',
  timestamp '2026-03-29 01:00:00' + n * interval '20 min 0.00005 s', date '2026-03-04' + n % 2, time '23:00' + n * interval '0.25 s', 'unused'
FROM generate_series(1, 20) n;

CREATE TABLE "Order Lines" (
  "order" bigint, "it's `a` ""sku""; -- \" text, "größe.price" numeric(8, 2), record_key int, _key text, PRIMARY KEY ("it's `a` ""sku""; -- \", "order")
);
INSERT INTO "Order Lines" SELECT n / 2, 'sku "' || n % 2, n + 0.05, n, '東京 🦆' FROM generate_series(1, 10) n;

CREATE TABLE visits (page text, seconds int);
ALTER TABLE visits REPLICA IDENTITY FULL;
INSERT INTO visits VALUES ('home', 1), ('home', 1), ('home', 1), ('cart', 2), (NULL, NULL);

CREATE TABLE kinds (
  id uuid PRIMARY KEY, flag boolean, small smallint, big bigint, single real, wide float8, exact numeric(38, 10), free numeric, price money,
  data bytea, document jsonb, feeling mood, address inet, span interval, day date, clock time, coarse_clock time(3), moment timestamp,
  coarse_moment timestamp(3), instant timestamptz, numbers int[], words text[], prices numeric(5, 1)[]
);
INSERT INTO kinds VALUES
  (md5('1')::uuid, true, -32768, 9223372036854775807, 0.1, 1e-300, 1234567890123456789012345678.0123456789, 1.5, 10.25, '\x00ff', '{"a": [1, "é"]}',
   'happy', '10.0.0.1', '1 year 2 days 0.5 s', '2026-03-04', '01:02:03.000004', '23:59:59.999', '2026-03-29 02:30:00.123456',
   '2026-03-29 02:30:00.12', '2026-10-25 01:30:00.000001Z', '{1,NULL,-3}', '{"a,b",NULL}', '{1.5,-0.1}'),
  (md5('2')::uuid, false, 0, -1, 'NaN', '-Infinity', -0.0000000001, -12345678901234567890.123456789012345678, -0.01, '', '"text"',
   'sad', '::1/64', '0', '1500-02-28', '24:00', '00:00', '1969-12-31 23:59:58.750001', '1969-12-31 23:59:59.999', '1500-02-28 12:00:00.5Z', '{}', '{}', '{}');
INSERT INTO kinds (id, free, day, moment, coarse_moment, instant) VALUES
  (md5('3')::uuid, 1e10, 'infinity', 'infinity', 'infinity', 'infinity'),
  (md5('4')::uuid, 0, '-infinity', '-infinity', '-infinity', '-infinity'),
  (md5('5')::uuid, NULL, NULL, NULL, NULL, NULL),
  (md5('6')::uuid, 0.000000000000000001, '9000-12-31', '9000-12-31 23:59:59.999999', '0100-01-01', '1969-12-31 23:59:59.999999Z');
