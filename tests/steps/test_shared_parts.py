"""On a shared cluster, each test has its own verdict, warnings and part of the run."""

import json
import re
from pathlib import Path

import pytest
from forked_python import run_pytest_in

from splitbrain import Checker, Verdict
from splitbrain.core.errors import UsageError
from splitbrain.core.script import read_transcript
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path, show_path

PRELUDE = """
import pytest
from sickly_store import SicklyStore

def share(**arguments):
    @pytest.fixture(scope="class")
    def cluster(splitbrain_class):
        with splitbrain_class.start(**arguments) as cluster:
            yield cluster
    return cluster

def record(cluster, f, key, value):
    with cluster.record(f, key, value if f == "write" else None) as operation:
        if f == "read":
            operation.result = value

checked = share(system="raft", nodes=3, workload="none", checkers=["linearizable"])
"""
VERDICTS = """
@pytest.fixture
def read_back(checked):
    yield
    record(checked, "read", "late", 1)

class TestParts:
    def test_writes_and_reads(self, checked):
        record(checked, "write", "k", 1)
        record(checked, "read", "k", 1)

    def test_reads_in_its_teardown(self, checked, read_back):
        record(checked, "write", "late", 1)

    def test_reads_an_earlier_write(self, checked):
        record(checked, "read", "k", 1)

    def test_begins_anew(self, checked):
        checked.reset_history()
        record(checked, "read", "k", None)
        record(checked, "write", "k", 3)

    def test_misses_an_earlier_write(self, checked):
        record(checked, "read", "k", None)

    def test_next(self, checked):
        record(checked, "write", "k", 1)
        record(checked, "read", "k", 1)

    def test_only_writes(self, checked):
        record(checked, "write", "k", 2)

class TestLast:
    def test_before(self, checked):
        record(checked, "write", "k", 1)
        record(checked, "read", "k", 1)

    def test_reads_nothing_after_a_kill(self, checked, tmp_path):
        record(checked, "write", "k", 2)
        record(checked, "read", "k", 2)
        checked.kill("n1")

    def test_after(self, checked):
        record(checked, "write", "k", 1)
        record(checked, "read", "k", 1)

    def test_only_writes_before_its_teardown(self, checked, tmp_path):
        record(checked, "write", "k", 2)
"""
WARNINGS = """
from splitbrain import Nemesis

class Unproved(Nemesis):
    def inject(self, testbed, resolved):
        pass

    def heal(self, testbed, injection):
        pass

loaded = share(system="raft", nodes=3)

class TestWarnings:
    def test_first(self, loaded):
        loaded.wait_for_operations(20)

    def test_injects(self, loaded):
        with loaded.inject(Unproved, "n1", require_proof=False):
            loaded.wait_for_operations(20)

    def test_leaves_the_load_no_time(self, loaded):
        assert loaded.client(loaded.leader()).write("k", 1)

    def test_last(self, loaded):
        pass

idle = share(system="raft", nodes=3, load=False)

class TestIdle:
    def test_writes(self, idle):
        assert idle.client(idle.leader()).write("k", 1)

    def test_sleeps(self, idle):
        idle.sleep(0.1)
"""
HARM = """
class Leaky(SicklyStore):
    "While it is ill, it fails every fourth request."
    requests = 0

    def refusal(self, illness, node, f):
        self.requests += 1
        return "pool exhausted" if illness == "leaky" and self.requests % 4 == 0 else None

@pytest.fixture(scope="class", params=[(True, 1000), (False, 1000), (True, 1), (False, 1)], ids=str)
def cluster(splitbrain_class, request):
    load, for_s = request.param
    options = {"illness": "leaky", "for_s": for_s}
    with splitbrain_class.start(system=Leaky, nodes=2, rate=100, load=load, options=options) as it:
        it.has_load = load
        yield it

def use(cluster, key):
    if cluster.has_load:
        cluster.wait_for_operations(100)
    for value in range(40):
        cluster.client("n2").write(key, value)
        cluster.client("n1").read(key)

class TestHarm:
    def test_restarts(self, cluster):
        use(cluster, "a")
        cluster.kill("n1").heal()

    def test_next(self, cluster):
        use(cluster, "b")
"""
MANY = """
import json
from splitbrain.engine.verdicts import parts

sizes = []
judge_all = parts.judge_all

def measure(checkers, evidence):
    records = sum(len(trace.records) for trace in (evidence.traces or {}).values())
    lines = sum(len(log.text.split()) for log in evidence.logs or ())
    steps = len(evidence.facts["transcript"]["steps"])
    sizes[-1] += len(evidence.history) + records + lines + steps
    return judge_all(checkers, evidence)

parts.judge_all = measure
raft = share(system="raft", nodes=3, load=False)

class TestMany:
    @pytest.mark.parametrize("number", range(30))
    def test_it(self, raft, number):
        open("sizes.json", "w").write(json.dumps(sizes))
        sizes.append(0)
        client = raft.client(raft.leader())
        assert client.read("same").result == (number or None)
        assert client.write("same", number + 1)
        assert client.write(f"own{number}", 1)
"""


def run_pytest(folder, source, *options):
    (folder / "test_it.py").write_text(PRELUDE + source)
    support = str(Path(__file__).parents[1] / "support")
    usual = ("-v", "--cluster=sim", "--splitbrain-store=store")
    done = run_pytest_in(folder, *usual, *options, COLUMNS="200", PYTHONPATH=support)
    return done.stdout + done.stderr


def list_rows(output):
    return dict(re.findall(r"^. (?:\w+::)?test_(\w+(?:\[.*?\])?) +([A-Z]+)", output, re.MULTILINE))


@pytest.fixture(scope="module")
def session(tmp_path_factory):
    """The folder and the output of the tests in `VERDICTS`."""
    folder = tmp_path_factory.mktemp("verdicts")
    return folder, run_pytest(folder, VERDICTS)


def find_link(folder, test):
    """Return the run that a test's row opens, and the position of its part."""
    page = (folder / "store/index.html").read_text().replace("<wbr>", "")
    link = re.search(rf'{test}</b>.*?href="(.*?)/report.html#test=(\d+)"', page, re.DOTALL)
    return folder / "store" / link[1], int(link[2])


@pytest.mark.thorough
def test_each_test_has_the_verdict_and_the_steps_of_its_part(session):
    folder, output = session
    not_valid = {name: row for name, row in list_rows(output).items() if row != "VALID"}
    unknown = ["only_writes", "reads_nothing_after_a_kill", "only_writes_before_its_teardown"]
    expected = {"misses_an_earlier_write": "INVALID", **dict.fromkeys(unknown, "UNKNOWN")}
    assert not_valid == expected, output
    assert "2 failed, 9 passed, 2 errors" in output
    assert re.search(r"FAILED \S+test_only_writes - Failed: unknown: no read", output)

    run, position = find_link(folder, "test_reads_an_earlier_write")
    transcript = read_transcript(show_path(run).evidence.facts)
    part, following = transcript.parts[position:][:2]
    assert part.test.endswith("::test_reads_an_earlier_write")
    assert part.begin_ns <= part.end_ns <= following.begin_ns
    assert [step.text for step in transcript.steps[part.first_step : following.first_step]] == [
        'read "k"',
        "returned 1",
    ]
    assert transcript.parts[-1].end_ns is None


@pytest.mark.browser
@pytest.mark.thorough
def test_a_row_opens_the_part_of_its_test(session, browser):
    run, position = find_link(session[0], "test_reads_an_earlier_write")
    browser.open(f"{(run / 'report.html').as_uri()}#test={position}")
    text = browser.text("body")
    assert browser.driver.title == "passed: TestParts::test_reads_an_earlier_write"
    assert "stale-read" not in text  # which a later test has met
    steps = browser.run("return [...document.querySelectorAll('li[data-position]:not([hidden])')]")
    assert len(steps) == 1  # although other tests have run the same line

    browser.open((run / "report.html").as_uri())
    assert browser.driver.title == "failed: TestParts::test_misses_an_earlier_write"
    assert "stale-read" in browser.text("body")
    assert not browser.console_messages()


@pytest.mark.thorough
def test_a_warning_stands_only_in_the_row_of_its_test(tmp_path):
    output = run_pytest(tmp_path, WARNINGS)
    warnings = output.partition("splitbrain warnings")[2].partition("= splitbrain =")[0]
    assert re.findall(r"::(\w+)\n", warnings) == ["test_injects"], output
    assert "proved none of its faults" in warnings
    assert re.findall(r"^FAILED \S+::(\w+) - Failed: unknown", output, re.MULTILINE) == [
        "test_sleeps"
    ]
    assert "1 failed, 5 passed" in output


@pytest.mark.thorough
def test_lasting_errors_fail_the_test_that_caused_them(tmp_path):
    output = run_pytest(tmp_path, HARM)
    failed = re.findall(r"^(?:FAILED|ERROR) \S+::test_(.*?\])", output, re.MULTILINE)
    assert failed == ["restarts[(True, 1000)]", "restarts[(False, 1000)]"], output
    assert output.count("is new: it ended with") == 2


@pytest.mark.thorough
def test_a_checkpoint_judges_no_more_evidence_after_many_tests(tmp_path):
    output = run_pytest(tmp_path, MANY)
    assert "30 passed" in output, output
    sizes = json.loads((tmp_path / "sizes.json").read_text())
    assert 0 < max(sizes[20:]) <= max(sizes[1:6]), sizes


def record(cluster, f, value, **options):
    with cluster.record(f, "k", value if f == "write" else None, **options) as operation:
        if f == "read":
            operation.result = value


@pytest.fixture
def start_judged(start):
    return start(workload="none", checkers=["linearizable"])


def test_histories_are_judged_separately_also_in_the_stored_run(start_judged):
    with start_judged as cluster:
        record(cluster, "write", 7)  # nothing is read in the first history
        for value in (1, 2):
            cluster.reset_history()
            record(cluster, "read", None)
            record(cluster, "write", value)
            record(cluster, "read", value)
        cluster.reset_history()
    assert check_path(cluster.result.result.path, CheckOptions()).valid


@pytest.mark.thorough
@pytest.mark.parametrize("wrong", [0, 1, 2])
def test_a_reset_hides_no_anomaly_nor_does_the_stored_run(start_judged, wrong):
    with pytest.raises(AssertionError, match=r"^invalid"), start_judged as cluster:  # noqa: PT012
        for history in range(3):
            record(cluster, "write", history)
            # The last one reads what was there before its reset.
            record(cluster, "read", (None, 7, 1)[history] if history == wrong else history)
            cluster.reset_history()
    result = cluster.result.result
    again = check_path(result.path, CheckOptions())
    assert again.status is result.status
    assert again.verdicts["linearizable"].anomalies == result.verdicts["linearizable"].anomalies


def test_a_checker_that_fails_on_one_history_leaves_the_run_unknown(start):
    class Fragile(Checker):
        def check(self, evidence):
            if len(evidence.history) == 1:
                raise RuntimeError("too short")
            return Verdict.of([])

    with pytest.raises(AssertionError, match=r"^unknown"):  # noqa: PT012, SIM117
        with start(workload="none", checkers=["linearizable", Fragile()]) as cluster:
            record(cluster, "read", None)
            cluster.reset_history()
            record(cluster, "write", 1)
            record(cluster, "read", 1)


def test_a_write_with_an_unknown_outcome_may_take_effect_after_a_reset(start_judged):
    with start_judged as cluster:
        record(cluster, "write", 2)
        with pytest.raises(TimeoutError), cluster.record("write", "k", 1):
            raise TimeoutError
        cluster.reset_history()
        record(cluster, "read", None)
        cluster.reset_history()
        record(cluster, "read", 1)
    assert cluster.result.valid


@pytest.mark.thorough
def test_a_reset_needs_a_paused_load_and_no_open_operation(start, start_judged):
    with start() as cluster:
        cluster.wait_for_operations(20)
        with pytest.raises(UsageError, match="needs a paused load"):
            cluster.reset_history()
    with start_judged as cluster:
        with cluster.record("write", "k", 1), pytest.raises(UsageError, match="still open"):
            cluster.reset_history()
        record(cluster, "read", 1)
