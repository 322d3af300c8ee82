SET 'auto.offset.reset' = 'earliest';
SET 'processing.guarantee' = 'exactly_once_v2';

CREATE STREAM entries WITH (KAFKA_TOPIC = 'entries', VALUE_FORMAT = 'AVRO');

CREATE TABLE revenue AS
  SELECT shop, SUM(amount) AS total FROM entries GROUP BY shop;
