"""The connector API, plugin discovery and the test harness."""
