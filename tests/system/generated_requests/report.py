"""Counts the compared responses, and groups the differences by cause."""

from collections import Counter, defaultdict
from typing import NamedTuple

from tests.system.generated_requests.messages import APIS, errors_in, versions_of


class Example(NamedTuple):
    difference: object
    sequence: object
    steps: list
    history: list


class Report:
    def __init__(self):
        self.outcomes = Counter()
        self.events = Counter()
        self.listed = Counter()
        self.unlisted = Counter()
        self.examples = {}
        self.requests = Counter()
        self.successes = Counter()
        self.versions = defaultdict(set)
        self.errors = Counter()

    def count(self, api, version, kafka, differences, sequence):
        errors = errors_in(kafka)
        self.requests[api] += 1
        self.successes[api] += not errors
        self.versions[api].add(version)
        self.errors.update(errors)
        unlisted = {difference.cause: difference for difference in differences if not difference.listing}
        self.outcomes["different" if unlisted else "listed" if differences else "equal"] += 1
        self.listed.update({difference.listing["situation"] for difference in differences if difference.listing})
        for cause, difference in unlisted.items():
            self.unlisted[cause] += 1
            if cause not in self.examples or len(sequence.history) < len(self.examples[cause].history):
                self.examples[cause] = Example(difference, sequence, list(sequence.steps), list(sequence.history))

    def coverage(self):
        rows = [
            f"| {api} | {len(self.versions[api])} of {len(versions_of(api))} | {self.requests[api]} | {self.successes[api]} |"
            for api in APIS
            if self.requests[api]
        ]
        return "\n".join(["| API | versions | requests | without any error |", "|---|--:|--:|--:|", *rows])

    def findings(self):
        lines = [f"listed {count} times: {situation}" for situation, count in self.listed.most_common()]
        for cause, count in sorted(self.unlisted.items()):
            example = self.examples[cause]
            lines.append(f"DIFFERENT {count} times, as in {example.sequence.name}: {str(example.difference)[:400]}")
        return "\n".join(lines)

    def summary(self):
        apis = [api for api in self.requests if api in APIS]
        return (
            f"{self.requests.total()} responses: {dict(self.outcomes)}. {self.successes.total()} had no error, and the others "
            f"{len(self.errors)} error codes. {len(apis)} APIs, in {sum(len(self.versions[api]) for api in apis)} of their "
            f"{sum(len(versions_of(api)) for api in apis)} versions. {dict(self.events)}"
        )

    def write_examples(self, directory):
        """Write the requests that led to each unlisted difference, with Kafka's response and Odradek's if it differs."""
        for number, example in enumerate(self.examples.values()):
            lines = [f"{example.sequence.name}: {example.difference}"]
            for title, request, kafka, odradek in example.history:
                lines += [f"{title} {request}", f"  Kafka   {kafka}", *([f"  Odradek {odradek}"] if kafka != odradek else [])]
            (directory / f"difference-{number}.txt").write_text("\n".join(lines) + "\n")
