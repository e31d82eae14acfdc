"""The message to an emulated machine arrives whole, or is refused."""

import io
import random

import pytest

from splitbrain.cluster.replay.message import message_of, write_message
from splitbrain.core.errors import SetupError


class Sysfs(io.BytesIO):
    """A file that returns a page at most for each read."""

    def read(self, size=-1):
        return super().read(min(size, 4096))


@pytest.mark.parametrize("size", [0, 100, 4096, 300_000])
def test_message_arrives_whole(tmp_path, size):
    message = random.Random(size).randbytes(size)
    write_message(tmp_path / "message", message)
    assert message_of(Sysfs((tmp_path / "message").read_bytes())) == message


def test_message_that_does_not_fit_is_refused(tmp_path):
    with pytest.raises(SetupError, match="exceed 1 MB"):
        write_message(tmp_path / "message", random.Random(1).randbytes(1 << 20))
