"""Waits for containers to become ready, and for jobs to end.

A container is ready when its health check passes or, if it has none, when it listens on a TCP port.
A job is a service that is meant to end, such as a migration. Jobs have 300 s to end. Other services
that are not nodes have 30 s to become ready, or longer with a health check; then the run goes on
without them.
"""

import logging
from pathlib import Path

from splitbrain.cluster.agent.fatal_lines import fatal_lines
from splitbrain.cluster.agent.network.listener import is_listening
from splitbrain.cluster.containers.engine import Container, Engine, EngineError
from splitbrain.cluster.containers.services import Services, is_idle, is_job, is_kept_running
from splitbrain.core.errors import DaemonStartError
from splitbrain.util.polling import wait_until

progress = logging.getLogger("splitbrain.progress")

READY_LIMIT_S = 60.0
JOB_LIMIT_S = 300.0
OTHER_LIMIT_S = 30.0
"""The wait for a service that may be an unrecognised job, or a server that never listens."""


def ready_limit_s(container: Container) -> float:
    """Return how long a container may take to get ready: at least as long as the engine waits."""
    check = container.health_check
    return max(READY_LIMIT_S, check.patience_s if check else 0.0)


def lack_of(engine: Engine, container: Container) -> str | None:
    """Return why a container is not ready, or None if it is.

    Its health check is run here, since the engine runs it only every 30 s by default.
    """
    if (check := container.health_check) is None:
        listens = is_listening(Path(f"/proc/{container.state.pid}/net"))
        return None if listens else "it listens on no TCP port; give its service a `healthcheck`"
    try:
        status, output, errors = engine.execute(container.id, check.argv, b"", check.limit_s)
    except (EngineError, TimeoutError) as error:
        return f"its health check fails: {error}"
    return f"its health check fails: {fatal_lines(output + errors)}" if status else None


def await_service(engine: Engine, container: Container, services: Services) -> None:
    """Wait until a service that is not a node has ended or is ready.

    Raises: DaemonStartError with its log if it fails, or if it is a job that does not end.
    """
    name = container.service
    service = services[container.service]
    # Such a service never ends and may never listen, so there is nothing to wait for.
    if container.health_check is None and (is_kept_running(service) or is_idle(service)):
        return

    def reason_to_wait() -> str | None:
        """Return why the service is not ready; None if it is, or has ended successfully."""
        current = engine.inspect(container.id)
        if current.state.pid or current.state.restarting:
            return lack_of(engine, current)
        require_sound(engine, current)
        return None

    must_end = is_job(name, services)
    limit_s = ready_limit_s(container) if container.health_check else OTHER_LIMIT_S
    if reason_to_wait() is None:
        return
    progress.info("waiting until %s has ended or is ready", name)
    if (reason := wait_until(reason_to_wait, JOB_LIMIT_S if must_end else limit_s)) is None:
        return
    if must_end:
        log = fatal_lines(engine.logs(container))
        raise DaemonStartError(f"the job {name} did not end within {JOB_LIMIT_S:g} s: {log}")
    progress.warning("going on without %s: %s", name, reason)


def require_sound(engine: Engine, container: Container) -> None:
    """Raise DaemonStartError with the log of a container that has failed or is unhealthy."""
    state = container.state
    if state.exit_code or (state.health and state.health.status == "unhealthy"):
        how = f"ended with status {state.exit_code}" if state.exit_code else "is unhealthy"
        log = fatal_lines(engine.logs(container))
        raise DaemonStartError(f"{container.service}: the container {how}: {log}")
