"""What the command line and the console share for reading, showing and selecting records. This package is not a public API."""
