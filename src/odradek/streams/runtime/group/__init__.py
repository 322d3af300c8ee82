"""A worker's membership in its application's group, with either protocol."""
