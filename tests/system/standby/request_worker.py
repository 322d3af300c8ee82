"""A worker that appends each record of `requests` to a file."""

from odradek.worker import Worker


def handle(record):
    with open("handled.txt", "a") as file:
        print(record.value, file=file)


worker = Worker(handle, "requests", group_id="handlers", value=str, concurrency=4)
