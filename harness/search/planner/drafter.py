"""Holds all state that changes while the scenarios of one run are written.

The caller chooses a situation, such as a crash of a follower that is catching up, and a kind of
fault for it, such as `kill`. The drafter has a *writer* turn these into the steps of a scenario. It
also counts how often each situation and kind has been tried, because the caller chooses the most
overdue ones next.
"""

import itertools
from collections.abc import Mapping

from splitbrain.core.scenario import Scenario
from splitbrain.core.value import Value
from splitbrain.search.planner.chain_writer import ChainWriter
from splitbrain.search.planner.fault_kinds import ALL, FaultKind
from splitbrain.search.planner.run_context import RunContext
from splitbrain.search.planner.scenario_writer import (
    write_last,
    write_outage,
    write_scenario,
    write_throughout,
)
from splitbrain.search.planner.situations import Situation, State
from splitbrain.search.planner.step_writer import StepWriter
from splitbrain.search.planner.tries import Tries


class Drafter:
    """Writes the scenarios of one run, numbers them and their faults, and counts them as tried.

    A scenario's number labels its random draws, so the order of the calls affects the plan.
    """

    def __init__(self, run: RunContext, earlier_tries: Tries) -> None:
        self._run = run
        self._fault_numbers = itertools.count(1)
        self.scenario_count = 0
        self.tries = earlier_tries.copy()
        """The tries of earlier runs, plus the scenarios that `write` has returned."""
        self.situation_by_name: dict[str, Situation] = {}
        """The situations of the scenarios so far. A scenario itself has only the name."""

    def write(self, situation: Situation, kind: FaultKind) -> Scenario:
        """Write the scenario of a situation, and count it as tried for the following choices."""
        if situation.state is State.CHAIN:
            # Several leaders fail in a row. `load_s` is the length of the load.
            scenario = self._start_scenario(ChainWriter, situation, kind).write(self._run.load_s)
        else:
            scenario = write_scenario(self._start_scenario(StepWriter, situation, kind))
        self.tries.add(situation, scenario)
        return scenario

    def write_outage(self, kind: FaultKind) -> Scenario:
        """Write the first try of a kind on its role, which hits the leader if there is one."""
        situation = Situation(kind.effect, kind.victims[0], State.SERVING, kind.role)
        scenario = write_outage(self._start_scenario(StepWriter, situation, kind))
        self.tries.add(situation, scenario)
        return scenario

    def write_background_fault(
        self, kind: FaultKind, params: Mapping[str, Value], alone_s: float = 0.0
    ) -> Scenario:
        """Write a fault on all nodes that lasts for the whole load, without counting a try.

        alone_s: for how long the next scenario is delayed.
        """
        situation = Situation(kind.effect, ALL, State.THROUGHOUT, kind.role)
        return write_throughout(self._start_scenario(StepWriter, situation, kind), params, alone_s)

    def write_last_fault(self, situation: Situation, kind: FaultKind, target: Value) -> Scenario:
        """Write a fault that comes at the time limit, without counting a try."""
        return write_last(self._start_scenario(StepWriter, situation, kind), target)

    def adopt_user_scenario(self, situation: Situation) -> Scenario:
        """Note that the run has one of the user's scenarios, and return that scenario."""
        self.situation_by_name[situation.name] = situation
        return self._run.user_scenarios[situation]

    def _start_scenario[Writer: StepWriter](
        self, writer_class: type[Writer], situation: Situation, kind: FaultKind
    ) -> Writer:
        """Number a new scenario, and return a writer with its own randomness for it."""
        run = self._run
        self.scenario_count += 1
        self.situation_by_name[situation.name] = situation
        return writer_class(
            situation=situation,
            kind=kind,
            all_kinds=run.kinds,
            times=run.times,
            is_heavy=run.profile.is_heavy,
            rng=run.rng.child("scenario", self.scenario_count),
            # All writers share this counter, so no two faults of the run get the same number.
            fault_numbers=self._fault_numbers,
            earlier_tries=self.tries.count(situation),
            has_peers=run.has_peers,
        )
