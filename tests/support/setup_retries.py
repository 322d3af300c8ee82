"""The only retry in the tests: a third-party server starts again if its port was taken or its start timed out.

A test is never run twice, because a second run would hide a failure that depends on timing or on a seed.
"""

import warnings


class SetupRetry(UserWarning):
    """tests/conftest.py prints the number of these."""


def should_retry_start(server, log, *, has_timed_out=False):
    """Whether the failed start that wrote `log` may be retried. If so, the retry is counted."""
    if not has_timed_out and "Address already in use" not in log:
        return False
    warnings.warn(SetupRetry(f"{server}: {'its start timed out' if has_timed_out else 'its port was taken'}"), stacklevel=2)
    return True
