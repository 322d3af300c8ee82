"""Pure planning of replica reassignments: draining brokers, balancing a cluster and changing a replication factor."""
