"""Object stores and directories as buckets, for tiered storage and the backup."""
