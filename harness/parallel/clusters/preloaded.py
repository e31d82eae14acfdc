"""Imports what runs need, in a process that then forks one for each cluster.

That is a server of `parallel/forking.py`, or the one of `multiprocessing` that a pool uses. The
latter can only be told to import a module, so importing this one sets it up.

None of the user's code is imported, and no client library. Those may start threads, which must
happen in the private network of a cluster.
"""

import gc
import os
import sys
from collections.abc import Iterable
from importlib import import_module

from splitbrain.util.process_tuning import tune_process

MODULES = (
    "splitbrain.parallel.clusters.call",
    "splitbrain.search.hunt.trial",
    "splitbrain.cluster.embedded.cluster",
    "splitbrain.checkers.registers.linearizable",
    "splitbrain.engine.report.page.document",
    "splitbrain.engine.store.arrow",
    "pyarrow.parquet",
)
"""Together these import most of what a run needs."""
MODULES_OF_TESTS = (
    "numpy.ma",
    "splitbrain.checkers.every_run.down_daemons",
    "splitbrain.checkers.every_run.stats",
    "splitbrain.checkers.every_run.system_recovery",
    "splitbrain.checkers.protocols.raft",
    "splitbrain.checkers.replicas.convergence",
    "splitbrain.cli.run_series",
    "splitbrain.cli.trust",
    "splitbrain.engine.controller.final.final_phase",
    "splitbrain.engine.report.exports.ci_files",
    "splitbrain.runs.preparation.plan",
    "splitbrain.system_under_test.databases.shared.admin",
    "splitbrain.system_under_test.databases.shared.database",
    "splitbrain.system_under_test.reference.raft.system",
    "splitbrain.engine.verdicts.missing_data",
    "splitbrain.workloads.register",
)
"""What the run of a test usually needs besides."""


def preload(modules: Iterable[str]) -> None:
    """Import modules for the children that this process is going to fork."""
    tune_process()

    # Imports leave little garbage, and looking for it would copy shared memory in every child.
    gc.disable()
    try:
        for module in modules:
            import_module(module)
    finally:
        gc.freeze()
        gc.enable()


# Tools that import every module of splitbrain must not be affected.
if any("from multiprocessing.forkserver import" in argument for argument in sys.orig_argv):
    # The server reports the exits of its children, so it must survive a signal to the command's
    # process group. It ends by itself once the command and all children have ended.
    os.setsid()
    preload(MODULES)
