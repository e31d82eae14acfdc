"""Which code counts as run, and what hunts write about it."""

import msgspec

from splitbrain.analysis.coverage.code_summary import lcov_lines, summary_of
from splitbrain.core.code_coverage import CodeCoverage, compute_coverage
from splitbrain.core.places import Function, Program
from splitbrain.engine.report.code_coverage import code_tables, code_text

PROGRAM = Program(
    "db",
    (
        Function("serve", "/src/db/a.go", 40, (1, 2, 3), (10, 20, 30)),
        Function("serve", "/src/db/b.go", 0, (7,), (35,)),  # `small`, inlined
        Function("small", "/src/db/b.go", 8, (7,), (40,)),
        Function("recover", "/src/db/a.go", 30, (11, 12), (50, 60)),
        Function("tiny", "/src/db/a.go", 90, (21,), (70,)),
        Function("large", "/src/db/a.go", 50, (31, 32), (80, 90)),
    ),
)
FAULT_NS = 100
RUN = compute_coverage(PROGRAM, {10: 5, 35: 6, 20: FAULT_NS, 50: 200}, FAULT_NS)


def test_a_summary_counts_lines_and_names_the_largest_functions_first():
    code = summary_of(RUN)
    assert code_text(code) == "4 of 9 lines ran (44 %), 2 of them only under faults"
    assert [*code_tables(code).values()] == [
        [["large", "db/a.go:31", "2 lines"], ["tiny", "db/a.go:21", "1 line"]],
        [["recover", "db/a.go:11", "2 lines"]],
    ]


def test_a_line_that_one_run_reaches_without_faults_does_not_need_them():
    calm = compute_coverage(PROGRAM, {50: 900, 80: 900}, None)
    for both in (RUN.merged(calm), calm.merged(RUN)):
        assert both.only_under_faults == {("/src/db/a.go", 2)}
        assert [function.name for function in both.never_ran()] == ["tiny"]


def test_lcov_has_each_line_once_and_its_sums():
    lines = [*lcov_lines(RUN)]
    assert lines[lines.index("SF:/src/db/b.go") :] == [
        *("SF:/src/db/b.go", "FN:7,small", "FNDA:1,small", "FNF:1", "FNH:1"),
        *("DA:7,1", "LF:1", "LH:1", "end_of_record"),
    ]
    assert {"DA:3,0", "DA:11,1", "FNDA:0,large", "LF:8", "LH:3", "FNH:2"} <= {*lines}


def test_a_program_without_lines_is_counted_by_functions_and_has_no_lcov():
    functions = (Function("get", "", 10, (0,), (1,)), Function("put", "", 10, (0,), (2,)))
    coverage = compute_coverage(Program("db", functions, "has no source lines"), {1: 0}, None)
    text = "1 of 2 functions ran (50 %), 0 of them only under faults; db has no source lines"
    assert (code_text(summary_of(coverage)), [*lcov_lines(coverage)]) == (text, [])
    stripped = compute_coverage(Program("db", lack="is stripped"), {}, None)
    assert code_text(summary_of(stripped)) == "not measured, since db is stripped"
    assert summary_of(CodeCoverage()) is None


TRIMMED = Program(
    "db",
    (
        Function("serve", "example.com/db/api/a.go", 9, (1,), (10,)),
        Function("Put", "example.org/Tree@v1.0.0/b.go", 9, (1, 2), (20, 30), "example.org/Tree"),
        Function("Sync", "example.org/wal@v1.0.0/c.go", 9, (1,), (40,), "example.org/wal"),
    ),
    left_out=("grpc", "zap", "yaml", "uuid"),
    module="example.com/db",
)


def test_a_summary_names_the_dependencies_that_it_counts_and_those_left_out():
    code = summary_of(
        CodeCoverage(named=("wal", "wall")).merged(compute_coverage(TRIMMED, {20: 0}, None))
    )
    assert code_text(code).split("; ")[1:] == [
        "not found of `code_packages`: wall",
        "includes example.org/Tree, example.org/wal",
        "leaves out grpc, zap, yaml and 1 more",
    ]
    *_, counted, left_out = code_tables(code).values()
    assert (counted[0], left_out[-1]) == (["example.org/Tree", "1 of 2 lines ran"], ["uuid"])


def test_lcov_has_real_paths_for_a_build_with_trimpath(tmp_path, monkeypatch):
    monkeypatch.setenv("GOMODCACHE", str(tmp_path))
    cached = tmp_path / "example.org/!tree@v1.0.0/b.go"
    cached.parent.mkdir(parents=True)
    cached.touch()
    lines = lcov_lines(compute_coverage(TRIMMED, {}, None))
    assert [line for line in lines if line.startswith("SF:")] == ["SF:api/a.go", f"SF:{cached}"]


def test_coverage_that_was_stored_without_dependencies_opens():
    stored = b'{"functions": [["get", "/a.go", 9, [1, 2], [1], [1]]], "lacks": []}'
    code = summary_of(msgspec.json.decode(stored, type=CodeCoverage))
    assert code_text(code) == "1 of 2 lines ran (50 %), 0 of them only under faults"
