"""What the tests of workloads share."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))  # what drives a workload lies beside this
