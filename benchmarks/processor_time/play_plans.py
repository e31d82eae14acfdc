"""Perform stored plans as a hunt does, and print the totals as JSON.

    PYTHON play_plans.py STORE WORKERS PLAN.json...

It runs with the Python of each installation that is compared, so it uses only what both have.
"""

import gc
import json
import os
import sys
from collections import Counter
from pathlib import Path

from splitbrain.cluster.embedded.network_namespace import enter_program_network


def main() -> None:
    """Start as the program `splitbrain` does, and give all plans to a pool of workers."""
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    gc.set_threshold(50_000)
    enter_program_network(for_good=False)  # before imports start threads
    from splitbrain.engine.store.run_directory import plan_from_value  # noqa: PLC0415
    from splitbrain.parallel.clusters.pool import Pool  # noqa: PLC0415
    from splitbrain.search.hunt.trial import make_trial_call  # noqa: PLC0415

    store, workers = Path(sys.argv[1]), int(sys.argv[2])
    plans = [plan_from_value(json.loads(Path(name).read_text())) for name in sys.argv[3:]]
    with Pool(plans, store, workers) as pool:
        runs = [pool.submit(make_trial_call(plan, store, (), None)) for plan in plans]
        while any(run.outcome is None for run in runs):
            pool.poll()
    faults = Counter[str]()
    for run in runs:
        if isinstance(run.outcome, Exception):
            raise run.outcome
        faults.update(run.outcome.faults)
    totals = {
        "runs": len(runs),
        "counts": Counter(run.outcome.status.value for run in runs),
        "operations": sum(run.outcome.operations for run in runs),
        "faults": faults,
    }
    print(json.dumps(totals))


if __name__ == "__main__":
    main()
