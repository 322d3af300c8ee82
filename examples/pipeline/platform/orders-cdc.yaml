variables:
  database_host: 127.0.0.1
  database_port: 5544

connectors:
  orders-cdc:
    config:
      connector.class: io.debezium.connector.postgresql.PostgresConnector
      database.hostname: ${database_host}
      database.port: ${database_port}
      database.user: postgres
      database.dbname: postgres
      table.include.list: public.orders
      topic.prefix: shop
      topic.repair: true
      errors.retry.timeout: -1
      # It uses the worker's schema registry.
      value.converter: io.confluent.connect.avro.AvroConverter
