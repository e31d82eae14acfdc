"""The rows of an INDEX.tsv as cases: commands, each with the verdicts that it should give.

The columns `file`, `command` and `should give` are used. A command runs in the index's folder, and
its exit code is its verdict. It gets an empty folder in place of `NEW_FOLDER`; if it stores runs
there, they supply the anomalies and rules.
"""

import csv
import hashlib
import json
import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from compare_verdicts.cases import Case
from compare_verdicts.judgement import CRASHED, Judgement, summarize
from compare_verdicts.sides import ComparisonError

INDEX = "INDEX.tsv"
COLUMNS = ("file", "command", "should give")
NEW_FOLDER = "/tmp/NEW-FOLDER"
TIME_LIMIT_S = 240
VERDICTS = {0: "valid", 1: "invalid", 2: "unknown", 254: "refused"}
"""By exit code."""


def list_rows(folder: Path) -> Iterator[Case]:
    """Yield a case for each row. Its number is that of its line."""
    folder = folder.resolve()
    if not (folder / INDEX).is_file():
        raise ComparisonError(f"{folder} has no {INDEX}")
    lines = (folder / INDEX).read_text().splitlines()
    reader = csv.DictReader(lines, delimiter="\t", quoting=csv.QUOTE_NONE, restval="")
    if not set(COLUMNS) <= set(reader.fieldnames or ()):
        raise ComparisonError(f"{folder / INDEX} needs the columns {', '.join(COLUMNS)}")

    files_hash = _hash_inputs(folder)
    for row in reader:
        yield Case(
            name=f"{folder.name}/{reader.line_num}",
            description=f"{row['file']}: {row['command']}",
            files_hash=files_hash,
            judge=partial(run_command, row["command"], folder),
            index=str(folder),
            right_verdicts=parse_verdicts(row["should give"]),
        )


def parse_verdicts(text: str) -> frozenset[str]:
    """Return the alternatives in a text such as "invalid (lost-write), or refused with a hint"."""
    without_remarks = re.sub(r"\((?!or )[^)]*\)", "", text)
    verdicts = set(
        re.findall(r"(?:^|[,;] |\bor )(valid|invalid|unknown|refused)\b", without_remarks)
    )
    if "refused" in verdicts:
        verdicts.add("unknown")  # the exit code of some refusals
    return frozenset(verdicts)


def run_command(command: str, folder: Path) -> Judgement:
    """Run the command of a row. The worker's environment decides which commit it uses."""
    with tempfile.TemporaryDirectory() as store, tempfile.TemporaryFile() as error_file:
        process = subprocess.Popen(
            ["bash", "-c", command.replace(NEW_FOLDER, store)],
            cwd=folder,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=error_file,
            process_group=0,
        )
        try:
            exit_code = process.wait(TIME_LIMIT_S)
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
        error_file.seek(0)
        errors = error_file.read().decode(errors="replace").strip()
        results = sorted(Path(store).rglob("result.json"))
        runs = [summarize(json.loads(result.read_text())) for result in results]

    last_error = errors.rpartition("\n")[2]
    # An uncaught exception has the exit code of an invalid run.
    has_raised = exit_code == 1 and "Traceback (most recent call last):" in errors and not runs
    if has_raised or exit_code not in VERDICTS:
        return Judgement(CRASHED, explanation=f"exit code {exit_code}: {last_error}")
    explanations = [run.explanation for run in runs if run.explanation]
    return Judgement(
        verdict=VERDICTS[exit_code],
        anomalies=tuple(sorted({anomaly for run in runs for anomaly in run.anomalies})),
        rules=tuple(sorted({rule for run in runs for rule in run.rules})),
        explanation=[*explanations, last_error][0] if exit_code else "",
    )


def _hash_inputs(folder: Path) -> str:
    """Return a hash that changes with this module, and with each file in the folder."""
    digest = hashlib.sha256(Path(__file__).read_bytes())
    for file in sorted(folder.rglob("*")):
        if file.is_file() and file.name != INDEX and file.suffix != ".pyc":
            status = file.stat()
            digest.update(f"{file} {status.st_size} {status.st_mtime_ns}".encode())
    return digest.hexdigest()
