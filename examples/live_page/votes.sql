SET 'ksql.dialect' = 'standard';

CREATE STREAM IF NOT EXISTS votes (idea text) WITH (KAFKA_TOPIC = 'votes', FORMAT = 'JSON', PARTITIONS = 1);

CREATE MATERIALIZED VIEW IF NOT EXISTS top_ideas AS
  SELECT idea, count(*) AS votes FROM votes GROUP BY idea ORDER BY votes DESC, idea LIMIT 20;
