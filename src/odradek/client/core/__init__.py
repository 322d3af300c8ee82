"""Released import paths. The code is in the `core` subpackages of `admin`, `connection`, `consumer` and `producer`."""
