variables:
  database_host: 127.0.0.1
  database_port: 5544

topics:
  entries: {partitions: 3}
  ledger-dlq: {partitions: 3, config: {retention.ms: -1}}
