"""The text of EXPLAIN for a view in a circuit."""

from __future__ import annotations

from dataclasses import replace

from odradek.sql.runtime.circuits.circuit_view import CircuitView
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan


def explain_in_circuit(plan: ViewQueryPlan, view: CircuitView | None) -> str:
    """What the steps store depends on the sizes of the inputs, so it is known only once the view has been computed."""
    heading = f" > [ CIRCUIT ] whole transactions of the source {plan.database}, in commit order"
    maintainer = None if view is None or view.inputs is None else view.work.maintainer
    if maintainer is not None:
        return f"{heading}\n{maintainer.explain()}"
    steps = [line.partition(" | stores: ")[0] for line in replace(plan.view, transactions=None).explain().splitlines()]
    return "\n".join([f"{heading} | stores: the rows of the result, and the state that its first computation chooses", *steps, ""])
