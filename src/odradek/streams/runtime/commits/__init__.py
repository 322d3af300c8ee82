"""When a worker commits, and how it does so with each processing guarantee."""
