"""librdkafka as any number of group members in one process: `librdkafka_host.py BOOTSTRAP`. `hosts` explains the lines."""

import json
import os
import sys
import threading
import traceback

from confluent_kafka import AcknowledgeType, Consumer, KafkaException, ShareConsumer

POLL_S = 0.5
POLL_RECORDS_MAX = 10
# Clients are created one at a time, so that `librdkafka_log` can match each client's name to its member.
CREATION_LOCK = threading.Lock()


def print_event(event, **fields):
    os.write(sys.stdout.fileno(), json.dumps({"event": event, **fields}).encode() + b"\n")


def common_settings(bootstrap):
    settings = {"bootstrap.servers": bootstrap, "debug": "cgrp"}
    if "KAFKA_SECURITY" in os.environ:
        security = json.loads(os.environ["KAFKA_SECURITY"])
        settings |= {"security.protocol": "SASL_SSL", "ssl.ca.location": security["authority"], "sasl.mechanism": "SCRAM-SHA-256"}
        settings |= {"sasl.username": security["user"], "sasl.password": security["password"]}
    return settings


def outcome_of(message):
    kind = message.key().decode().partition("-")[0]
    if kind == "rejected":
        return AcknowledgeType.REJECT
    if kind == "failing" or (kind == "flaky" and message.delivery_count() == 1):
        return AcknowledgeType.RELEASE
    return AcknowledgeType.ACCEPT


class Member(threading.Thread):
    def __init__(self, command, common):
        super().__init__(name=command["member"])
        self.is_stopping = False
        self._command = command
        self._is_share = command["protocol"] == "share"
        self._settings = common | {"group.id": command["group"], "client.id": command["group"]}

    def run(self):
        try:
            with CREATION_LOCK:
                os.write(sys.stderr.fileno(), f"creating the client of {self.name}\n".encode())
                consumer = self._new_consumer()
            with consumer:
                consumer.subscribe([self._command["group"]])
                self._consume(consumer)
        except Exception as error:
            traceback.print_exc()
            print_event("closed", member=self.name, error=repr(error))
        else:
            print_event("closed", member=self.name)

    def _new_consumer(self):
        command = self._command
        if self._is_share:
            return ShareConsumer(self._settings | {"share.acknowledgement.mode": "explicit"})
        settings = self._settings | {"group.protocol": command["protocol"], "auto.offset.reset": "earliest"}
        if command["instance_id"]:
            settings["group.instance.id"] = command["instance_id"]
        if command["protocol"] == "classic":
            settings |= {"partition.assignment.strategy": command["assignor"], "session.timeout.ms": command["session_ms"]}
        return Consumer(settings)

    def _consume(self, consumer):
        records_count = 0
        while not self.is_stopping and records_count < self._command["records_max"]:
            handled = []
            for message in self._poll(consumer):
                if message.error():
                    self._on_error(message.error())
                    continue
                records_count += 1
                outcome = AcknowledgeType.ACCEPT
                if self._is_share:
                    outcome = outcome_of(message)
                    consumer.acknowledge(message, outcome)
                if outcome == AcknowledgeType.ACCEPT:
                    handled.append(message.key().decode())
            if handled:
                print_event("handled", member=self.name, jobs=handled)

    def _poll(self, consumer):
        try:
            return consumer.poll(POLL_S) if self._is_share else consumer.consume(POLL_RECORDS_MAX, POLL_S)
        except KafkaException as exception:
            self._on_error(exception.args[0])
            return []

    def _on_error(self, error):
        """librdkafka recovers from an error that is not fatal, except from a failed OffsetFetch."""
        if error.fatal() or error.name() == "_FATAL" or "Failed to fetch committed offsets" in error.str():
            raise KafkaException(error)
        print(self.name, error, file=sys.stderr)


def main():
    members = {}
    common = common_settings(sys.argv[1])
    print_event("ready")
    for line in sys.stdin:
        command = json.loads(line)
        if command["op"] == "stop":
            members[command["member"]].is_stopping = True
        else:
            members[command["member"]] = Member(command, common)
            members[command["member"]].start()
    os._exit(0)


if __name__ == "__main__":
    main()
