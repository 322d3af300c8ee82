"""Keeps the result of a view's plan equal to immutable versions of its inputs. It uses neither Kafka nor an event loop."""
