--@test: a persistent query follows the standard dialect
SET 'ksql.dialect' = 'standard'; SET 'ksql.timezone' = 'Europe/Berlin';
CREATE STREAM a (n INT, at TIMESTAMPTZ) WITH (KAFKA_TOPIC = 'a', VALUE_FORMAT = 'JSON', TIMESTAMP = 'at');
CREATE STREAM b AS SELECT n / 2.0 AS half, at::date AS day FROM a WHERE NOT (n = 7);
INSERT INTO a VALUES (NULL, '1970-01-05'), (1, '1970-01-02');
ASSERT VALUES b (half, day, ROWTIME) VALUES (0.5, '1970-01-02', 82800000);
