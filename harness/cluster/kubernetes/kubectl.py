"""Runs kubectl, always in the machine's network and with one context."""

import contextlib
import functools
import json
import os
import subprocess
import tempfile
import weakref
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.cluster.local_agent import LocalAgent
from splitbrain.cluster.programs import has_program
from splitbrain.core.errors import SetupError
from splitbrain.util.linux import dying_with_parent

# The threads of a run are in the clients' network namespace, but kubectl needs the machine's. So
# every kubectl process is started by this one thread, which stays in the machine's network.
_OUTSIDE = ThreadPoolExecutor(1, thread_name_prefix="kubectl")


class KubectlError(SetupError):
    """kubectl has failed; the message is its own."""


@dataclass(frozen=True, slots=True)
class Kubectl:
    """kubectl for one namespace."""

    context: str
    namespace: str

    def argv(self, *words: str) -> Sequence[str]:
        return ("kubectl", f"--context={self.context}", f"--namespace={self.namespace}", *words)

    def start(self, *words: str, errors: int = subprocess.DEVNULL) -> Process:
        """Start a command with pipes for input and output; it dies with this process."""
        if not has_program("kubectl"):
            raise SetupError("kubectl is missing", advice="install it, with a kubeconfig")
        argv = (*dying_with_parent(), *self.argv(*words))

        def start() -> Process:
            pipe = subprocess.PIPE
            _stay_outside()
            return Process(argv, stdin=pipe, stdout=pipe, stderr=errors, start_new_session=True)

        return _OUTSIDE.submit(start).result()

    def attempt(
        self, *words: str, stdin: bytes = b"", limit_s: float = 60.0
    ) -> tuple[int, bytes, bytes]:
        """Return a command's exit status, output and errors. Raises: KubectlError on a timeout."""
        with self.start(*words, errors=subprocess.PIPE) as process:
            try:
                output, errors = process.communicate(stdin, limit_s)
            except subprocess.TimeoutExpired as error:
                raise KubectlError(f"kubectl {words[0]}: no answer in {limit_s:g} s") from error
            finally:
                process.kill()
        return process.returncode, output, errors

    def run(self, *words: str, body: object = None, limit_s: float = 60.0) -> str:
        """Return a command's output. body: its input, as JSON. Raises: KubectlError."""
        status, output, errors = self.attempt(
            *words, stdin=json.dumps(body).encode(), limit_s=limit_s
        )
        if status:
            raise KubectlError(f"kubectl {words[0]}: {_last_line(errors)}")
        return output.decode(errors="replace")

    def get(self, *words: str) -> Any:  # noqa: ANN401 - any JSON value
        """Return an object, or a list with "items"."""
        return json.loads(self.run("get", *words, "-o=json"))

    def create(self, body: object) -> Any:  # noqa: ANN401
        """Create an object, and return it as the server has it."""
        return json.loads(self.run("create", "--validate=false", "-o=json", "-f=-", body=body))


Process = subprocess.Popen[bytes]


@functools.cache
def _stay_outside() -> contextlib.ExitStack:
    """Move the thread of `_OUTSIDE` to the machine's network permanently.

    A thread inherits the network of its creator, which may have left the machine's network.
    """
    stack = contextlib.ExitStack()
    stack.enter_context(machine_network())
    # The cache keeps the stack alive, so the context is never left.
    return stack


@functools.cache
def current_context() -> str:
    """Return the context, which stays the same even if the user switches to another meanwhile."""
    return Kubectl("", "").run("config", "current-context").strip()


class PodAgent(LocalAgent):
    """An agent that runs in a pod. Its command line is passed to kubectl, and uses `exec`."""

    def __init__(self, node: str, kubectl: Kubectl) -> None:
        super().__init__(node, Path())
        self._kubectl = kubectl
        with tempfile.TemporaryFile() as file:
            self._errors = os.dup(file.fileno())
        weakref.finalize(self, os.close, self._errors)

    def _start(self, argv: Sequence[str]) -> Process:
        return self._kubectl.start(*argv, errors=self._errors)

    def _last_errors(self) -> str:
        return _last_line(os.pread(self._errors, os.fstat(self._errors).st_size, 0))


def _last_line(errors: bytes) -> str:
    return errors.decode(errors="replace").strip().rpartition("\n")[2]
