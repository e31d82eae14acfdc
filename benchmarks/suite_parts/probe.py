"""The conftest.py of each measured session. It notes the time and the memory of every test."""

import json
import os
import re
import time
from collections.abc import Generator
from pathlib import Path

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Append a line about the test, with its fixtures, to this process's file."""
    began_s = time.monotonic()
    began_processor_s = time.process_time()
    result = yield
    resident_kb = re.search(r"VmRSS:\s*(\d+)", Path("/proc/self/status").read_text())[1]
    record = {
        "name": item.name,
        "wall_s": time.monotonic() - began_s,
        "processor_s": time.process_time() - began_processor_s,
        "memory_mb": int(resident_kb) / 1024,
    }
    with Path(f"probe-{os.getpid()}.jsonl").open("a") as file:
        print(json.dumps(record), file=file)
    return result
