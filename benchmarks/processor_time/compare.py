"""Compare the processor time and memory of this installation with those of an older one."""

import argparse
import json
import shutil
import sys
import tempfile
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median

from usage import measure

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))
from blind.measure import _build  # noqa: E402

SYSTEMS = {"store": (HERE.parent / "blind/system.py", "server"), "etcd": ("etcd", "etcd")}
"""The value of `--system`, and the name of the server's process."""
CONTROLLER, AGENT, SSHD, TOOLS = PARTS = (
    "- controller: clients, checks, reports",
    "- agent on the nodes",
    "- `sshd`",
    "- `sh`, `mount`, `nft` and others",
)


def part_of(program: str) -> str:
    """Return the part of the harness to which a program belongs."""
    if program in ("python", "porcupine"):
        return CONTROLLER
    if program == "python3" or program.startswith("agent-"):
        return AGENT
    return SSHD if program.startswith("sshd") else TOOLS


def figures_of(command: Sequence[str | Path], server: str, folder: Path) -> dict[str, str]:
    """Run a command that prints the totals of its runs, and return a column of the table."""
    folder.mkdir()
    usage = measure(command, server, folder)
    (folder / "seconds.json").write_text(json.dumps(dict(usage.seconds.most_common()), indent=1))
    try:
        totals = json.loads((folder / "stdout").read_text())
    except ValueError:
        sys.exit(f"the command failed: see {folder / 'stderr'}")
    parts = Counter[str]()
    for program, seconds in usage.seconds.items():
        if program != server:
            parts[part_of(program)] += seconds
    counts, faults = Counter(totals["counts"]), sum(totals["faults"].values())
    return {
        "harness": f"{parts.total():.1f} s",
        **{part: f"{parts[part]:.1f} s" for part in PARTS},
        "servers": f"{usage.seconds[server]:.1f} s",
        "servers' share": f"{usage.seconds[server] / usage.seconds.total():.0%}",
        "harness's memory, peak": f"{max(usage.memory_mb):,.0f} MB",
        "harness's memory, median": f"{median(usage.memory_mb):,.0f} MB",
        "duration": f"{usage.elapsed_s:.0f} s",
        "operations": f"{totals['operations']:,}",
        "faults": str(faults),
        "faults a minute": f"{60 * faults / usage.elapsed_s:.0f}",
        "runs with a verdict": f"{counts['valid'] + counts['invalid']} of {totals['runs']}",
        "invalid runs": str(counts["invalid"]),
    }


def first_plans(store: Path, count: int) -> list[Path]:
    """Return the plans of the first runs of a hunt."""
    files = store.glob("*/[0-9]*/plan.json")
    by_seed = {json.loads(file.read_text())["seed"]: file for file in files}
    return [by_seed[seed] for seed in sorted(by_seed)[:count]]


def compare(name: str, given: argparse.Namespace, root: Path) -> dict[str, dict[str, str]]:
    """Hunt with both installations, and then give both the first plans of the older one's hunt."""
    system, server = SYSTEMS[name]
    pythons = {"before": given.old / "bin/python", "now": Path(sys.prefix, "bin/python")}
    hunts, replays = {}, {}
    for version, python in pythons.items():
        folder = root / f"{name}-hunt-{version}"
        command = [python, "-m", "splitbrain", "hunt", "--system", system, "--for", given.time]
        command += ["--seed", "1", "--no-shrink", "--json", "--store", folder / "store"]
        hunts[f"hunt, {version}"] = figures_of(command, server, folder)
    plans = first_plans(root / f"{name}-hunt-before/store", given.plans)
    for version, python in pythons.items():
        folder = root / f"{name}-plans-{version}"
        command = [python, HERE / "play_plans.py", folder / "store", given.workers, *plans]
        replays[f"same plans, {version}"] = figures_of(command, server, folder)
    return replays | hunts


def print_table(title: str, columns: Mapping[str, Mapping[str, str]]) -> None:
    """Print the columns as Markdown."""
    print(f"\n| {title} | {' | '.join(columns)} |\n|---|{'---|' * len(columns)}")
    for row in next(iter(columns.values())):
        print(f"| {row} | {' | '.join(column[row] for column in columns.values())} |", flush=True)


def main() -> None:
    """Print a table for each system."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path, help="the virtual environment of the older installation")
    parser.add_argument("--system", choices=SYSTEMS, help="[both]")
    parser.add_argument("--for", dest="time", default="2m", help="of each hunt [2m]")
    parser.add_argument("--plans", type=int, default=6, help="that both perform [6]")
    parser.add_argument("--workers", default="2", help="for those plans [2]")
    parser.add_argument("--store", type=Path, default=Path("build/processor_time"))
    given = parser.parse_args()
    if shutil.which("perf") is None:
        sys.exit("it needs perf, and root: apt-get install linux-perf")
    if not (given.old / "bin/splitbrain").exists():
        sys.exit(f"{given.old} is no virtual environment with splitbrain")
    _build("store", "server")
    given.store.mkdir(parents=True, exist_ok=True)
    root = Path(tempfile.mkdtemp(dir=given.store))
    print(f"runs and profiles in {root}")
    for name in [given.system] if given.system else SYSTEMS:
        print_table(name, compare(name, given, root))


if __name__ == "__main__":
    main()
