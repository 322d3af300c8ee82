--@test: HAVING deletes a group that stops matching
CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT k, COUNT(*) AS c FROM s GROUP BY k HAVING SUM(n) > 0;
INSERT INTO s VALUES ('a', 1), ('b', -1), ('a', -5);
ASSERT VALUES o VALUES ('a', 1);
ASSERT NULL VALUES o (k) KEY ('a');

--@test: several grouping expressions, of which none may be null
CREATE STREAM s (a STRING, b INT, d DECIMAL(4, 2)) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='DELIMITED');
CREATE TABLE o WITH (KEY_FORMAT='JSON') AS SELECT SUM(d) AS total, b % 2 AS odd, a, AVG(b) AS mean FROM s GROUP BY a, b % 2;
INSERT INTO s VALUES ('x', 1, 1.25), (NULL, 1, 9), ('x', 3, 1.25);
ASSERT VALUES o (a, odd, total, mean) VALUES ('x', 1, 1.25, 1);
ASSERT VALUES o (a, odd, total, mean) VALUES ('x', 1, 2.50, 2);

--@test: a table's old rows are subtracted
CREATE TABLE t (id INT PRIMARY KEY, team STRING) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT team, COUNT(*) AS n FROM t GROUP BY team;
INSERT INTO t VALUES (1, 'red'), (1, 'blue');
ASSERT VALUES o VALUES ('red', 1);
ASSERT VALUES o VALUES ('red', 0);
ASSERT VALUES o VALUES ('blue', 1);

--@test: a late record does not extend a session that EMIT FINAL has emitted
CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT k, SUM(n) AS total FROM s WINDOW SESSION (30 SECONDS, GRACE PERIOD 1 MINUTE) GROUP BY k EMIT FINAL;
INSERT INTO s (k, n, ROWTIME) VALUES ('a', 1, 0), ('a', 10, 100010), ('a', 100, 10010), ('b', 0, 900000);
ASSERT VALUES o (k, total) VALUES ('a', 1);
ASSERT VALUES o (k, total) VALUES ('a', 100);
ASSERT VALUES o (k, total) VALUES ('a', 10);

--@test: a record at the end of the gap extends a session that EMIT FINAL has yet to emit
CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT k, SUM(n) AS total FROM s WINDOW SESSION (30 SECONDS, GRACE PERIOD 0 SECONDS) GROUP BY k EMIT FINAL;
INSERT INTO s (k, n, ROWTIME) VALUES ('a', 1, 0), ('a', 10, 30000), ('b', 0, 900000);
ASSERT VALUES o (k, total) VALUES ('a', 11);

--@test: EMIT FINAL waits for the grace period
CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT k, SUM(n) AS total, WINDOWEND AS e FROM s WINDOW TUMBLING (SIZE 10 MILLISECONDS, GRACE PERIOD 5 MILLISECONDS)
  GROUP BY k EMIT FINAL;
INSERT INTO s (ROWTIME, k, n) VALUES (1, 'a', 1), (12, 'a', 10), (2, 'a', 2), (15, 'a', 20), (3, 'a', 4), (30, 'b', 0);
ASSERT VALUES o (k, WINDOWSTART, e, total) VALUES ('a', 0, 10, 3);
ASSERT VALUES o (k, WINDOWSTART, e, total) VALUES ('a', 10, 20, 30);

--@test: sessions merge
CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT k, SUM(n) AS total FROM s WINDOW SESSION (5 MILLISECONDS) GROUP BY k;
INSERT INTO s (ROWTIME, k, n) VALUES (0, 'a', 1), (4, 'a', 2);
ASSERT VALUES o (k, WINDOWEND, total) VALUES ('a', 0, 1);
ASSERT NULL VALUES o (k, WINDOWEND) KEY ('a', 0);
ASSERT VALUES o (k, WINDOWSTART, WINDOWEND, total) VALUES ('a', 0, 4, 3);

--@test: a new inner group subtracts nothing from the outer one
CREATE STREAM s (region STRING, visitor STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS WITH visits AS (SELECT region, COUNT(*) AS n FROM s GROUP BY region, visitor)
  SELECT region, COUNT(*) AS visitors, SUM(n) AS total FROM visits GROUP BY region;
INSERT INTO s VALUES ('eu', 'a'), ('eu', 'b'), ('eu', 'a');
ASSERT VALUES o VALUES ('eu', 1, 1);
ASSERT VALUES o VALUES ('eu', 2, 2);
ASSERT VALUES o VALUES ('eu', 2, 3);

--@test: windows of a subquery can be aggregated
CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT WINDOWSTART AS since, COUNT(*) AS active
  FROM (SELECT k, COUNT(*) FROM s WINDOW TUMBLING (SIZE 10 MILLISECONDS) GROUP BY k) GROUP BY WINDOWSTART;
INSERT INTO s (ROWTIME, k, n) VALUES (11, 'a', 1), (12, 'b', 1), (13, 'a', 1);
ASSERT VALUES o VALUES (10, 1);
ASSERT VALUES o VALUES (10, 2);
ASSERT VALUES o VALUES (10, 2);

--@test: CREATE OR REPLACE keeps the state
CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT k, SUM(n) AS total FROM s GROUP BY k;
INSERT INTO s VALUES ('a', 5);
CREATE OR REPLACE TABLE o AS SELECT k, SUM(n) AS total, SUM(n) * 2 AS twice FROM s WHERE n > 0 GROUP BY k;
INSERT INTO s VALUES ('a', -100), ('a', 1);
ASSERT VALUES o VALUES ('a', 5, NULL);
ASSERT VALUES o VALUES ('a', 6, 12);

--@test: CREATE OR REPLACE rejects other aggregates
--@expected.message: must have matching aggregate functions
CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT k, SUM(n) AS total FROM s GROUP BY k;
CREATE OR REPLACE TABLE o AS SELECT k, MAX(n) AS total FROM s GROUP BY k;

--@test: a replaced table query reads the rows stored before ALTER
CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT id, n FROM t WHERE n > 0;
INSERT INTO t VALUES (1, 1);
ALTER TABLE t ADD COLUMN note STRING;
CREATE OR REPLACE TABLE o AS SELECT id, n, note FROM t WHERE n > 0;
INSERT INTO t VALUES (1, 0, 'gone');
ASSERT VALUES o (id, n) VALUES (1, 1);
ASSERT NULL VALUES o (id) KEY (1);

--@test: a column must be grouped or aggregated
--@expected.message: not part of GROUP BY: (N + 1)
CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT k, n + 1, COUNT(*) FROM s GROUP BY k;

--@test: a row that overflows a sum stops the query in the arithmetic of ksqlDB
SET 'ksql.arithmetic' = 'ksqldb';
CREATE STREAM s (k STRING KEY, d DECIMAL(2, 1)) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE o AS SELECT k, SUM(d) AS total FROM s GROUP BY k;
INSERT INTO s VALUES ('a', 9.0);
ASSERT VALUES o VALUES ('a', 9.0);
--@expected.message: Numeric field overflow
INSERT INTO s VALUES ('a', 9.0);
