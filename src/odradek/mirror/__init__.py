"""Replicates topics and consumer group offsets from one Kafka cluster to another, as MirrorMaker 2 does."""
