"""Measures the report page of 100,000 operations: its size, and the processor time of a frame.

python benchmarks/page.py [OPERATIONS]

A frame draws all charts once. Prints the best of several rounds, for windows of different lengths.
"""

import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent / "tests/support"))

from headless_browser import open_browser
from page_runs import busy

from splitbrain.engine.report.page.document import write_page

FRAMES, ROUNDS = 20, 3
DRAW = """
const [part, by, frames] = arguments
const {min, max} = page.whole
const width = (max - min) * part
page.groupBy(by)
for (let n = 0; n < frames; n++) {
  const from = min + ((max - min - width) * n) / frames
  page.view = {min: from, max: from + width}
  page.drawNow()
}
"""


def processor_ms(parent: int) -> dict[int, float]:
    """Return the processor time of the main threads of a process's descendants."""
    parents, times = {}, {}
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            parents[int(folder.name)] = int(
                (folder / "stat").read_text().rpartition(")")[2].split()[1]
            )
            times[int(folder.name)] = int((folder / "schedstat").read_text().split()[0]) / 1e6
        except OSError:
            continue  # it has ended
    found = {parent}
    while more := {pid for pid, above in parents.items() if above in found} - found:
        found |= more
    return {pid: times[pid] for pid in found if pid in times}


def main() -> None:
    """Write the page, open it, and measure frames."""
    count = int(sys.argv[1]) if len(sys.argv) > 1 else 100_000
    with tempfile.TemporaryDirectory() as folder, open_browser() as browser:
        target = Path(folder, "report.html")
        write_page(busy(count), target)
        print(f"{count:,} operations: {target.stat().st_size / 1e6:.2f} MB")
        browser.open(target.as_uri())
        driver = browser.driver
        for by in ("node", "client", "key"):
            for part in (1, 0.1, 0.01):
                best = float("inf")
                for _ in range(ROUNDS + 1):  # the first one also fills caches
                    before = processor_ms(driver.service.process.pid)
                    driver.execute_script(DRAW, part, by, FRAMES)
                    after = processor_ms(driver.service.process.pid)
                    used = max(after[pid] - before[pid] for pid in after if pid in before)
                    best = min(best, used / FRAMES)
                print(f"by {by}, {part:.0%} of the run: {best:.1f} ms a frame", flush=True)


if __name__ == "__main__":
    main()
