"""The connection to a Dask scheduler, for single calls and for clusters on its workers."""

import logging
import math
import time
from collections.abc import Mapping

import dask.config
from distributed import Client, Security

from splitbrain.core.errors import UsageError
from splitbrain.parallel.calls.job import ExecutorLostError
from splitbrain.user_code.tracebacks import error_text

CONNECT_S = 30.0
LEAVE_S = 10.0
"""Time limit for disconnecting from the scheduler."""
COUNT_S = 2.0
"""Interval for counting the workers, which may come and go."""


class Scheduler:
    """A scheduler, and Dask's client for it. Raises: UsageError if there is none."""

    def __init__(self, address: str) -> None:
        self.address = address
        self._threads: Mapping[str, int] = {}
        self._counted_s = -math.inf
        logging.getLogger("distributed.client").setLevel(logging.CRITICAL)  # calls report errors
        _require_security(address)
        try:
            self.client = Client(address, timeout=CONNECT_S, set_as_default=False)
        except (OSError, TimeoutError, ValueError) as error:
            message = f"there is no Dask scheduler at {address}: {error_text(error)}"
            raise UsageError(message, advice="start one: dask scheduler") from error

    def count_threads(self) -> Mapping[str, int]:
        """Return the threads of each worker, as of `COUNT_S` ago. Raises: ExecutorLostError."""
        if time.monotonic() - self._counted_s > COUNT_S:
            try:
                self._threads = self.client.nthreads()
            except Exception as error:  # such as a closed connection, or a time-out
                raise self.explain_loss(error) from error
            self._counted_s = time.monotonic()
        return self._threads

    def explain_loss(self, error: BaseException) -> ExecutorLostError:
        message = f"the Dask cluster at {self.address} was lost: {error_text(error)}"
        return ExecutorLostError(message)

    def close(self) -> None:
        self.client.close(LEAVE_S)


def _require_security(address: str) -> None:
    """Check Dask's TLS settings first: a client that fails for them delays the program's exit."""
    advice = "set ca-file, client.cert and client.key in Dask's distributed.comm.tls"
    try:
        arguments = Security().get_connection_args("client")
    except (OSError, ValueError, TypeError) as error:
        message = f"the TLS certificates of Dask cannot be used: {error_text(error)}"
        raise UsageError(message, advice=advice) from error
    scheme = address.rpartition("://")[0] or dask.config.get("distributed.comm.default-scheme")
    if scheme == "tls" and arguments["ssl_context"] is None:
        raise UsageError(f"{address} needs TLS certificates", advice=advice)
    if scheme in ("tcp", "ws") and arguments["require_encryption"]:
        message = f"Dask's configuration requires encryption, and {address} has none"
        raise UsageError(message, advice="use a tls:// address")
