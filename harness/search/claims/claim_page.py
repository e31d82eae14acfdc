"""Writes the folder about a failure that the maintainers of a database can read and repeat.

A `Claim` holds the failure, its stored run and the results of experiments on it. An `Account`
interprets the evidence of that run for reports, for example by listing the faults that took hold.
"""

import json
import os
import platform
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path

from splitbrain import catalog
from splitbrain.analysis.suspects import SUSPECTS
from splitbrain.core.facts import Facts
from splitbrain.core.guarantee import CheckedLevel, level_name
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.clues import clues_of, evidence_sections
from splitbrain.engine.report.explanation.what_happened import step_lines, what_happened
from splitbrain.engine.report.exports.ci_files import as_code
from splitbrain.engine.report.page import PAGE
from splitbrain.engine.report.safe_text import escape_markdown, safe
from splitbrain.engine.store.page_command import correct_page_command
from splitbrain.engine.store.run_directory import RunDirectory, plan_to_value
from splitbrain.formats.checking.check import show_path
from splitbrain.search.claims.claim import Claim
from splitbrain.search.claims.excerpts import log_excerpts, transcript
from splitbrain.search.claims.passwords import remove_secrets
from splitbrain.util.masking import list_secrets, mask_options
from splitbrain.util.plurals import count_text
from splitbrain.util.private_folder import make_private_folder
from splitbrain.version import __version__

_MODELS = "https://jepsen.io/consistency/models"
_LINKS: Mapping[str, str] = {
    **{
        name: f"{_MODELS}/{name}"
        for name in (
            *("linearizable", "sequential", "causal", "read-your-writes", "monotonic-reads"),
            *("monotonic-writes", "writes-follow-reads", "serializable", "snapshot-isolation"),
            *("repeatable-read", "read-committed", "read-uncommitted"),
        )
    },
    "strong": f"{_MODELS}/linearizable",
    "strict-serializable": f"{_MODELS}/strong-serializable",
}
"""Definitions of guarantees, by the names of levels and checkers."""
_PROMISE_BY_CHECKER: Mapping[str, str] = {
    "logs": "The database does not crash.",
    "recovery": "The database serves requests again once all faults are healed.",
    "mutex": "A lock has one holder at a time.",
    "unique-ids": "No identifier is given out twice.",
}
"""The guarantees of the checkers that have no consistency level."""
_EXACT_REPLAY_NOTE = (
    "The run took place in an emulated machine, in which it repeats exactly. Whoever found it",
    "writes both to one file, which needs only splitbrain and the same QEMU on another computer:",
    "",
    "```",
    "splitbrain export ./run --with-machine --to failure.tar",
    "splitbrain run --replay failure.tar --trust",
    "```",
    "",
)
_MASKED_NOTE = (
    b"- Passwords are masked, and the nodes' data may be left out. If a replay needs a password, it"
    b" names the environment variable for yours.\n"
)
_GENERAL_CHECKERS = ("logs", "recovery")
"""Checkers whose guarantee is the same for every workload."""


def write_claim(claim: Claim, folder: Path) -> None:
    """Write the folder, replacing an earlier one about the same failure."""
    shutil.rmtree(folder, ignore_errors=True)
    make_private_folder(folder / "run")
    directory = RunDirectory(folder)
    shutil.copytree(claim.run.path, folder / "run", dirs_exist_ok=True)
    account = Account.of(claim.run.evidence)
    directory.write("transcript.txt", transcript(account, claim.anomaly).encode())
    for name, text in log_excerpts(account, claim.anomaly):
        directory.write(f"logs/{name}", text.encode(errors="surrogateescape"))
    directory.write("README.md", _readme(claim, account).encode())

    run = folder / "run"
    has_login = bool(list_secrets(plan_to_value(claim.plan)) or os.getenv("SPLITBRAIN_PASSWORD"))
    if remove_secrets(folder, run, has_login=has_login):
        from splitbrain.engine.report.page.document import write_page  # noqa: PLC0415 - slow to import

        # The page embeds compressed data, in which passwords cannot be overwritten. It is therefore
        # generated again from the masked run.
        write_page(show_path(run), run / PAGE)
        directory.write("README.md", (folder / "README.md").read_bytes() + _MASKED_NOTE)
    correct_page_command(run, Path("run"))


def _promise(claim: Claim) -> str:
    """Return a sentence that states the broken guarantee, with a link if one is known."""
    checker = claim.failure.checker
    if checker in _GENERAL_CHECKERS:
        return _PROMISE_BY_CHECKER[checker]
    return (
        _find_documented_promise(claim)
        or _PROMISE_BY_CHECKER.get(checker)
        or _describe_checked_model(claim)
    )


def _find_documented_promise(claim: Claim) -> str | None:
    """Return the guarantee that the known findings state for this very test, if any.

    Known findings come with controls, which are configurations in which no checker should fail. The
    summary of a control says what the database guarantees there.
    """
    plan = claim.plan
    for finding in catalog.findings():
        is_control = finding.checker is None
        is_same_test = (finding.system, finding.workload) == (plan.system, plan.workload)
        if is_control and is_same_test and dict(finding.options) == dict(plan.options):
            sentence = finding.summary[0].upper() + finding.summary[1:]
            return f"{sentence} ([source]({finding.source}))."
    return None


def _describe_checked_model(claim: Claim) -> str:
    """Return a sentence about the consistency model of the failed checker, or else of the run."""
    checker = claim.failure.checker
    run_level = CheckedLevel.from_facts(claim.run.evidence.facts)
    is_named_after_model = checker in _LINKS
    is_level_of_run = run_level is not None and run_level.level == checker
    if is_named_after_model and not is_level_of_run:
        return f"The checker `{checker}` checks for {level_name(checker)} ({_LINKS[checker]})."
    if run_level is None:
        return f"The checker `{checker}` finds no anomaly in a correct system."

    link = f" ({_LINKS[run_level.level]})" if run_level.level in _LINKS else ""
    return f"The run was {run_level.text}{link}."


def _escape(text: str) -> str:
    """Escape text from the database or the user, so that Markdown displays it literally."""
    return escape_markdown(safe(text))


def _observations(claim: Claim, account: Account) -> Iterator[str]:
    """Yield the sections on what happened and on the clues.

    Their lines are indented to form Markdown code blocks, so they need no Markdown escaping.
    """
    happened = step_lines(account, what_happened(account, claim.anomaly))
    clues = clues_of(account.evidence, account.narrowed(claim.anomaly), claim.run.path)
    for heading, lines in evidence_sections(happened, clues):
        yield from (f"## {heading.capitalize()}", "", *(f"    {safe(line)}" for line in lines), "")


def _faults(claim: Claim, account: Account) -> Iterator[str]:
    """Yield the faults that took hold, whether a schedule or a hunt had planned them."""
    runs = f"It runs the workload {as_code(safe(claim.plan.workload))}"
    if not account.held:
        yield from (f"{runs}. No fault took hold.", "")
        return
    yield from (f"{runs}, and {count_text(len(account.held), 'fault')} took hold:", "")
    for fault in account.held:
        end = "" if fault.healed_ns is None else f", healed at {account.moment(fault.healed_ns)}"
        yield f"- {_escape(f'{account.fault_text(fault)}{end} ({fault.kind})')}"
    yield ""


def _experiments(claim: Claim, account: Account) -> Iterator[str]:
    """Yield which faults the failure needs, and the result of the control run if there was one.

    `claim.needs` is what shrinking has found. Without it, the suspected faults are named instead.
    """
    if claim.needs is not None:
        yield from (f"In experiments the failure {_escape(str(claim.needs))}.", "")
    elif suspects := account.suspects_text(claim.anomaly):
        yield from (f"{SUSPECTS.capitalize()}: {_escape(suspects)}.", "")
    if claim.control is not None:
        yield from (_escape(claim.control), "")


def _readme(claim: Claim, account: Account) -> str:
    plan = claim.plan
    facts = claim.run.evidence.facts
    version = Facts(facts).system_version or f"{plan.system}, version unknown"
    rows = [
        ("database", str(version)),
        ("options", json.dumps(mask_options(plan.options)) if plan.options else "defaults"),
        ("nodes", str(plan.node_count)),
        ("splitbrain", __version__),
        ("machine", f"{platform.system()} {platform.release()}, {platform.machine()}"),
    ]
    missing = [f"- {_escape(text)}" for text in claim.missing]
    return "\n".join(
        [
            f"# {_escape(str(version))}: {_escape(claim.failure.anomaly)}",
            "",
            _escape(claim.anomaly.explanation),
            "",
            *_observations(claim, account),
            "## What is promised",
            "",
            _promise(claim),
            *([f"Its documentation: <{claim.documentation}>"] if claim.documentation else []),
            "",
            "## Versions",
            "",
            "| | |",
            "|---|---|",
            *(f"| {name} | {_escape(value)} |" for name, value in rows),
            "",
            "## How to repeat it",
            "",
            "In this directory, as root on Linux, with splitbrain installed:",
            "",
            "```",
            "splitbrain run --replay ./run" + (" --trust" if claim.own_files else ""),
            "```",
            "",
            *(_EXACT_REPLAY_NOTE if Facts(facts).is_emulated else ()),
            *_faults(claim, account),
            *_experiments(claim, account),
            "## Evidence",
            "",
            "- [`transcript.txt`](transcript.txt): the requests and answers that show the failure,",
            "  and the faults, without any interpretation. Times count from the start of the load.",
            "- `logs`: what the database logged from 2 s before the suspected fault until 1 s",
            "  after the failure, with these times.",
            "- `run`: everything that was recorded; `run/report.html` shows it.",
            "",
            "## What is missing",
            "",
            *missing,
            "",
        ]
    )
