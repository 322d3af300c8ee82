"""Arguments and cluster access that several commands share."""
