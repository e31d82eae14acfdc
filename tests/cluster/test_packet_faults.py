"""Deciding what happens to packets, without a network."""

import random
import statistics

import pytest
from msgspec.structs import asdict

from splitbrain.cluster.agent.network.packet_faults import QUEUE_LIMIT_S, PeerPath, flip_bit
from splitbrain.core.facets import PacketFault


def peer_path(*faults, seed=1):
    return PeerPath([asdict(fault) for fault in faults], random.Random(seed))


def sent(path, count=2000, length=100, gap_s=0.001):
    return [path.fates(length, number * gap_s) for number in range(count)]


def test_packets_without_faults_are_not_delayed():
    assert sent(peer_path(), 3) == [[(0.0, False)]] * 3
    assert sent(peer_path(PacketFault()), 3) == [[(0.0, False)]] * 3


def test_loss_and_duplication_rates_match_and_are_counted():
    path = peer_path(PacketFault(loss=0.3))
    arrived = sum(map(len, sent(path)))
    assert 1300 < arrived < 1500
    assert path.counts["lost"] == 2000 - arrived
    path = peer_path(PacketFault(duplicate=0.25))
    assert sum(map(len, sent(path))) == 2000 + path.counts["duplicated"]
    assert 400 < path.counts["duplicated"] < 600
    path = peer_path(PacketFault(corrupt=0.1))
    bad = sum(fate.corrupted for fates in sent(path) for fate in fates)
    assert bad == path.counts["corrupted"]
    assert 140 < bad < 260
    path = peer_path(PacketFault(reorder=0.5, delay_ms=10))
    late = [fate.after_s for fates in sent(path) for fate in fates]
    assert set(late) == {0.0, 0.01}
    assert late.count(0.0) == path.counts["reordered"]


@pytest.mark.parametrize("distribution", ["normal", "uniform", "pareto"])
def test_jitter_varies_around_the_delay_and_is_never_negative(distribution):
    path = peer_path(PacketFault(delay_ms=50, jitter_ms=10, distribution=distribution))
    late = [fate.after_s for fates in sent(path, 5000) for fate in fates]
    assert statistics.mean(late) == pytest.approx(0.05, rel=0.05)
    assert 0.004 < statistics.stdev(late) < 0.015
    wild = sent(peer_path(PacketFault(delay_ms=1, jitter_ms=50, distribution=distribution)))
    assert min(fate.after_s for fates in wild for fate in fates) == 0


def test_a_rate_limit_queues_packets_and_drops_the_excess():
    path = peer_path(PacketFault(rate_kbit=80))  # a packet of 100 bytes takes 10 ms
    late = [fates[0].after_s for fates in sent(path, 5, gap_s=0.0)]
    assert late == pytest.approx([0.01, 0.02, 0.03, 0.04, 0.05])
    later = path.fates(100, 1.0)
    assert later[0].after_s == pytest.approx(0.01)
    path = peer_path(PacketFault(rate_kbit=80))
    arrived = sum(map(len, sent(path, 1000, gap_s=0.0)))
    assert arrived == pytest.approx(QUEUE_LIMIT_S / 0.01, abs=1)
    assert path.counts["overflowed"] == 1000 - arrived


def test_faults_are_applied_in_sequence():
    path = peer_path(PacketFault(delay_ms=5), PacketFault(delay_ms=7), PacketFault(duplicate=1.0))
    assert path.fates(100, 0.0) == [pytest.approx((0.012, False))] * 2
    assert peer_path(PacketFault(duplicate=1.0), PacketFault(loss=1.0)).fates(100, 0.0) == []


def test_corruption_flips_one_payload_bit():
    packet = bytes([0x46, *range(1, 60)])  # a header of six words
    for seed in range(50):
        bad = flip_bit(packet, random.Random(seed))
        flipped = [position for position in range(60) if bad[position] != packet[position]]
        assert len(flipped) == 1
        assert flipped[0] >= 24
        assert (bad[flipped[0]] ^ packet[flipped[0]]).bit_count() == 1
    assert flip_bit(packet[:24], random.Random(1)) == packet[:24]
