-- A persistent query can aggregate only in ksqlDB's dialect.
SET 'ksql.dialect' = 'ksqldb';

CREATE STREAM entries WITH (KAFKA_TOPIC = 'entries', VALUE_FORMAT = 'AVRO');

CREATE TABLE revenue AS
  SELECT shop, SUM(amount) AS total FROM entries GROUP BY shop;
