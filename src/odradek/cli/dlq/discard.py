"""`odradek dlq discard`: resolves records without processing them. They stay in the topic until `dlq purge` deletes them."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from functools import partial
from typing import Final

from odradek.cli.common.cluster_command import Report, change, is_wanted, not_wanted
from odradek.cli.dlq.access import Action
from odradek.cli.dlq.arguments import add_resolving_arguments, explicit_selection_of
from odradek.cli.dlq.resolving import Resolving, count_selected, new_producer, outcome_report
from odradek.cli.dlq.topic_scan import TopicScan, with_scan
from odradek.client.dead_letters.core.letter import DeadLetter
from odradek.client.dead_letters.core.queue import Queue
from odradek.toolkit.dead_letters.resolution import store_queue

# A Connect worker accepts 10,000 IDs in a request.
STEP_RECORDS: Final = 5_000


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_resolving_arguments(parser)


def run(options: argparse.Namespace) -> int:
    selection = explicit_selection_of(options)

    async def effect(scan: TopicScan) -> Report:
        selected = await count_selected(scan, selection)
        if selected is None:
            return outcome_report(options, None, 0, "would be discarded" if options.dry_run else "discarded")
        if options.dry_run:
            return outcome_report(options, selected, selected.count, "would be discarded")
        if not is_wanted(options, f"Discard {selected}? They will never be processed."):
            return not_wanted()
        if not selected.queue.is_in_connect:
            # A user who cannot store the outcome fails here, with the command that grants it.
            await store_queue(scan.admin, scan.topic, selected.queue, partial(new_producer, options))
        resolving = Resolving(scan, selection, selected)

        async def discard(queue: Queue, letters: Sequence[DeadLetter]) -> None:
            if queue.is_in_connect:
                await scan.connectors.change(queue.owner.name, "discard", [letter.id for letter in letters])
            else:
                for letter in letters:
                    queue.resolve(letter)
            resolving.done_count += len(letters)

        await resolving.run("discarding from", discard, step_size=STEP_RECORDS)
        return resolving.report("discarded")

    return change(options, with_scan(options, Action.DISCARD, effect))
