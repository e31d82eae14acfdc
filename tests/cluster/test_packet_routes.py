"""The routes of a packet fault take a few processes, however many peers a node has."""

import pytest

from splitbrain.cluster.agent.faults import packets
from splitbrain.cluster.agent.tool import RefusedError

PEERS = [f"10.0.0.{number}" for number in range(2, 51)]


@pytest.mark.parametrize(("has_batch", "processes"), [(True, 1), (False, 1 + len(PEERS))])
def test_routes_are_looked_up_at_once_if_ip_can_do_that(monkeypatch, has_batch, processes):
    calls = []

    def ip(*argv, stdin=""):
        calls.append(argv)
        if "-batch" in argv and not has_batch:
            raise RefusedError("ip: unknown option")
        peers = [line.split()[-1] for line in stdin.splitlines()] or argv[-1:]
        return "".join(f"{peer} dev eth0 src 10.0.0.1\n" for peer in peers)

    monkeypatch.setattr(packets, "run_tool", ip)
    found = packets._look_up(PEERS)
    assert found == {peer: [peer, "dev", "eth0", "src", "10.0.0.1"] for peer in PEERS}
    assert len(calls) == processes
