"""Builds the site into the given directory. A broken link, or any other warning, fails."""

import gc
import sys
from pathlib import Path

from sphinx.cmd.build import build_main

HERE = Path(__file__).parent

gc.set_threshold(50_000)  # the collector would otherwise visit the trees of all pages too often
site = Path(sys.argv[1])
# Without --fresh-env, links of unchanged pages to a heading that is gone would pass.
options = ["--quiet", "--fail-on-warning", "--fresh-env", "--conf-dir", str(HERE)]
status = build_main([*options, "--doctree-dir", f"{site}.cache", str(HERE.parents[1]), str(site)])
if status == 0:
    print(f"the manual is in {site}/index.html")
sys.exit(status)
