"""What a source records about the collations of its database, so that a reader can compare text without that database."""
