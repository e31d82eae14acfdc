"""Runs calls on this machine's cores, or on a Dask cluster.

    with collected_interrupts() as pressed, open_executor(workers=4) as executor:
        for ended in run_calls(executor, judge, ((path,) for path in paths), pressed=pressed):
            for job in ended:
                print(job.given, job.result())

A call is an importable function with arguments that can be pickled, and so is its result.
"""

from splitbrain.parallel.calls.executor import open_executor, run_calls
from splitbrain.parallel.calls.job import Executor, ExecutorLostError, Job, WorkerDiedError

__all__ = ["Executor", "ExecutorLostError", "Job", "WorkerDiedError", "open_executor", "run_calls"]
