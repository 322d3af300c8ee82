topics:
  # The connector compacts the topic of a table, so that it keeps every current row.
  shop.public.orders: {partitions: 3, config: {cleanup.policy: compact}}
  entries: {partitions: 3}
  ledger-dlq: {partitions: 3}
