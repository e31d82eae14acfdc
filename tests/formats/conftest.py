"""Lets the tests of foreign histories share their random histories."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))
