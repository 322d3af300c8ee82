"""`odradek transaction`: show transactions, and end hanging ones."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "show transactions, and abort hanging ones",
    verbs={
        "list": Entry(
            "list the transactional ids of the cluster",
            "odradek.cli.transaction.list",
            examples=("odradek transaction list --state Ongoing", "odradek transaction list --running-longer-than 15m -o json"),
        ),
        "describe": Entry(
            "show the state of transactional ids, and the partitions of open transactions",
            "odradek.cli.transaction.describe",
            examples=("odradek transaction describe copier", "odradek transaction describe copier -o json"),
        ),
        "describe-producers": Entry(
            "show the producers of a partition, and their open transactions",
            "odradek.cli.transaction.describe_producers",
            examples=(
                "odradek transaction describe-producers --topic orders --partition 0",
                "odradek transaction describe-producers --topic orders --partition 0 -o json",
            ),
        ),
        "find-hanging": Entry(
            "list open transactions that no coordinator will end",
            "odradek.cli.transaction.find_hanging",
            examples=(
                "odradek transaction find-hanging --topic orders",
                "odradek transaction find-hanging --broker-id 1 --max-transaction-timeout 1h",
            ),
        ),
        "abort": Entry(
            "end a hanging transaction in a partition with an abort marker",
            "odradek.cli.transaction.abort",
            examples=(
                "odradek transaction abort --topic orders --partition 0 --start-offset 0 --dry-run",
                "odradek transaction abort --topic orders --partition 0 --start-offset 0 --yes",
            ),
        ),
        "force-terminate": Entry(
            "fence the producer of a transactional id, and abort its transaction",
            "odradek.cli.transaction.force_terminate",
            examples=("odradek transaction force-terminate copier --dry-run", "odradek transaction force-terminate copier --yes"),
            aliases=("forceTerminateTransaction",),
        ),
    },
)
