"""Runs a campaign of simulated seeds as `run --test-count` does, without its output."""

from collections.abc import Callable
from pathlib import Path

from splitbrain.core.run import Plan
from splitbrain.parallel.calls import open_executor
from splitbrain.search.hunt.campaign import Campaign
from splitbrain.search.hunt.runner import ExecutorRunner
from splitbrain.search.hunt.search import search
from splitbrain.util.signals import collected_interrupts


def simulate_seeds(
    plan: Plan,
    count: int,
    *,
    store: Path,
    workers: int,
    watch: Callable[[Campaign], None] = lambda _: None,
    **fields,
) -> Campaign:
    campaign = Campaign(plan=plan, seeds=count, store=store, **fields)
    runner = ExecutorRunner(open_executor(workers=workers), campaign.trial)
    with collected_interrupts() as pressed:
        search(campaign, runner, pressed=pressed, on_progress=lambda: watch(campaign))
    return campaign
