"""The consumer of share groups (KIP-932). docs/queues.md describes it."""
