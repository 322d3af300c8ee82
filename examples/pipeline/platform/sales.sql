CREATE TABLE orders (id INT PRIMARY KEY, shop STRING, amount DECIMAL(18, 2), status STRING)
  WITH (KAFKA_TOPIC = 'shop.public.orders', KEY_FORMAT = 'JSON', VALUE_FORMAT = 'AVRO', ENVELOPE = 'DEBEZIUM');

CREATE MATERIALIZED VIEW sales AS
  SELECT shop, SUM(amount) AS total, MAX(amount) AS largest FROM orders WHERE status = 'paid' GROUP BY shop;
