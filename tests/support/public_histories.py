"""Where the test histories of other checkers are. CONTRIBUTING.md says where they come from."""

import os
from pathlib import Path

_NAMED = os.environ.get("SPLITBRAIN_DATA")
DATA = Path(_NAMED or Path(__file__).parents[3] / "shared" / "data")
ARE_EXPECTED = bool(_NAMED) or DATA.is_dir()
"""If so, CI fails when some of them are missing."""
MISSING = f"the public histories are not in {DATA}: see CONTRIBUTING.md, and set SPLITBRAIN_DATA"
