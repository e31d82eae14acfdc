"""A request to the agent may hold a whole crash image."""

from types import SimpleNamespace

import paramiko

from splitbrain.cluster.ssh.exchange import LineExchange

PACKET_BYTES = 1 << 15


class CountingChannel(paramiko.Channel):
    """Takes a packet at a time, as a real one does. `sendall` copies the rest after each."""

    def __init__(self):
        super().__init__(0)
        self.received = bytearray()
        self.copied_bytes = 0

    def send(self, data):
        self.received += data[:PACKET_BYTES]
        self.copied_bytes += len(data)
        return min(len(data), PACKET_BYTES)


def count_copied_bytes(size):
    channel, line = CountingChannel(), bytes(range(250)) * (size // 250)
    LineExchange(channel).send(line, SimpleNamespace(remaining_s=lambda: 60.0))
    assert channel.received == line
    return channel.copied_bytes


def test_the_work_of_sending_a_line_grows_only_with_its_length():
    assert count_copied_bytes(5_000_000) < 12 * count_copied_bytes(500_000)
