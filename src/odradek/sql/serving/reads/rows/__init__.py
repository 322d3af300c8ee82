"""Row plans, which Python runs on a few rows."""
