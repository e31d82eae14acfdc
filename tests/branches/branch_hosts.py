"""Makes the agent and the reference nodes on embedded hosts write to the controller's branch log.

The problem: they run isolated, on the distribution's Python, which may lack `sys.monitoring`.

The method: each host gets the controller's Python and a writable mount of the log's folder, and the
logger is added to both programs. A file in that folder tells them the current test. Any process may
become a controller, so `watch` patches it when it creates its first cluster, and no earlier.
"""

import os
import sys

_PREPARE = """set -e
mount -o remount,bind,rw "$1"
ln -sf "$2" /usr/bin/python3
"""
_NODE_ROOTS = {
    "/usr/local/lib/splitbrain/agent/": "cluster/agent/",
    "/opt/splitbrain/splitbrain-node.pyz/splitbrain_node/": "system_under_test/reference/node/",
}


def watch(log, logger, code):
    """Patch embedded hosts if this code creates them. logger: the source of `branch_log`."""
    if code.co_qualname == "Embedded.__init__":
        _patch(log, logger)


def _patch(log, logger):
    from dataclasses import replace
    from pathlib import Path

    from splitbrain.cluster.embedded import cluster as embedded
    from splitbrain.cluster.ssh.control import SshHost
    from splitbrain.system_under_test.reference.node import bundle

    folder, python = Path(log).parent, str(Path(sys.executable).resolve())
    case_file = folder / f"case-{os.getpid()}"
    boot, converse = embedded.Embedded._boot, SshHost.converse
    prepare_folder, put_agent = embedded.prepare_folder, embedded.put_agent
    call = f"if os.path.exists({log!r}): begin({log!r}, {_NODE_ROOTS!r}, {str(case_file)!r})"
    prelude = f"exec({logger + call!r}, {{}})\n"

    def announce_case():
        case = os.environ.get("BRANCH_LOG_CASE") or os.environ.get("PYTEST_CURRENT_TEST", "")
        with case_file.open("r+") as file:  # never empty in between, since nodes read it
            file.write(case)
            file.truncate()

    def prepare_with_mounts(plan, **more):
        prepare_folder(replace(plan, mounts=[*plan.mounts, sys.base_prefix, str(folder)]), **more)

    def boot_with_python(cluster, nodes):
        boot(cluster, nodes)
        for node in nodes:
            cluster.host(node).run(("sh", "-c", _PREPARE, "prepare", str(folder), python))

    def put_agent_with_logger(host, libraries):
        put_agent(host, libraries)
        script = "cat >> /usr/local/lib/splitbrain/agent/__init__.py"
        host.run(("sh", "-c", script), stdin=prelude.encode())

    def converse_in_case(*arguments, **more):
        announce_case()
        return converse(*arguments, **more)

    case_file.touch()
    embedded.Embedded._boot, SshHost.converse = boot_with_python, converse_in_case
    embedded.prepare_folder, embedded.put_agent = prepare_with_mounts, put_agent_with_logger
    bundle._MAIN = prelude + bundle._MAIN
    bundle.build.cache_clear()
