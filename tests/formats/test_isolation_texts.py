"""The texts of isolation checkers, and the reports of etcd's robustness tests."""

import json

import pytest

from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.formats.read import read_history
from splitbrain.formats.recognize import history_in


def status_of(path):
    return check_path(path, CheckOptions()).status.value


def written(tmp_path, text, name="history.txt"):
    path = tmp_path / name
    path.write_text(text)
    return path


PLUME = "w(1,11,0,0)\nw(2,12,0,0)\n\nr(1,11,1,5)\nr( 2, 12, 1, 5 )\nw(1,13,1,-1)\nr(3,0,1,6)\n"


def test_the_text_of_plume(tmp_path):
    imported = read_history(written(tmp_path, PLUME))
    assert imported.format == "plume"
    rows = [(o.process, o.outcome.value, o.result or o.argument) for o in imported.history]
    assert sorted(rows, key=str) == [
        (0, "ok", [["w", 1, 11], ["w", 2, 12]]),
        (1, "fail", [["w", 1, 13]]),
        (1, "ok", [["r", 1, 11], ["r", 2, 12]]),
        (1, "ok", [["r", 3, None]]),
    ]


@pytest.mark.parametrize(
    ("before", "after", "status"),
    [
        ("", "", "valid"),
        ("r( 2, 12,", "r(2,0,", "invalid"),  # half of a transaction was seen
        ("r(1,11,", "r(1,13,", "invalid"),  # the write was aborted
        ("r(1,11,", "r(1,77,", "invalid"),
    ],
)
def test_what_plumes_transactions_saw_is_judged(tmp_path, before, after, status):
    assert status_of(written(tmp_path, PLUME.replace(before, after, 1))) == status


def test_plumes_numbers_have_at_most_18_digits(tmp_path):
    path = tmp_path / "h.txt"
    path.write_text(f"w(1,1,0,0)\nw(1,{10**18},0,1)\n")
    with pytest.raises(MalformedHistoryError, match=":2: a line is"):
        read_history(path)


def test_another_line_in_plumes_text_is_refused(tmp_path):
    with pytest.raises(MalformedHistoryError, match=r"history.txt:9: a line is r\(KEY"):
        read_history(written(tmp_path, PLUME + "\nr(1,2,3)\n"))


def operation(client, call, end, kind, asked, answer, **more):
    return {
        "ClientId": client,
        "Input": {"Type": kind, "Range": None, "Txn": None, **asked},
        "Call": call,
        "Output": {"Txn": None, "Range": None, "Revision": 0, "Error": "", **answer, **more},
        "Return": end,
    }


def put(client, call, end, key, value, revision=0, lease=0, **more):
    micro = {
        "Type": "put-operation",
        "Put": {"Key": key, "Value": {"Value": value}, "LeaseID": lease},
    }
    asked = {"Txn": {"Conditions": None, "OperationsOnSuccess": [micro]}}
    asked["Txn"]["OperationsOnFailure"] = None
    answer = {"Txn": {"Failure": False, "Results": [{}]}, "Revision": revision}
    return operation(client, call, end, "txn", asked, answer, **more)


def get(client, call, end, key, value, revision, **options):
    asked = {"Range": {"Start": key, "End": "", "Limit": 0, "Revision": 0, **options}}
    changed = options.get("Revision", revision)
    found = [{"Key": key, "Value": {"Value": value}, "ModRevision": changed}] if value else []
    answer = {"Range": {"KVs": found, "Count": len(found)}, "Revision": revision}
    return operation(client, call, end, "range", asked, answer)


def report(tmp_path, operations, indent=None):
    text = "".join(json.dumps(item, indent=indent) + "\n" for item in operations)
    return written(tmp_path, text, "operations.json")


@pytest.mark.parametrize("indent", [None, 2])
def test_operations_of_etcds_robustness_tests(tmp_path, indent):
    operations = [
        put(1, 100, 200, "a", "5", 2),
        put(1, 210, 300, "a", "6", 3),
        get(2, 50, 120, "a", "", 1),
        get(2, 310, 400, "a", "6", 3),
        get(3, 310, 400, "c", "", 3, End="d"),
        get(3, 410, 500, "a", "5", 3, Revision=2),
        put(1, 410, 500, "b", "7", Error="timed out"),
        get(2, 510, 600, "b", "7", 4),
    ]
    path = report(tmp_path, operations, indent)
    imported = read_history(path)
    rows = [(o.f, o.key, o.argument, o.result, o.version) for o in imported.history]
    assert rows == [
        ("read", "a", None, None, 1),
        ("write", "a", "5", None, 2),
        ("write", "a", "6", None, 3),
        ("read", "a", None, "6", 3),
        ("write", "b", "7", None, None),
        ("read", "b", None, "7", 4),
    ]
    assert status_of(path) == "valid"
    operations.append(get(2, 700, 800, "a", "5", 2))
    assert status_of(report(tmp_path, operations, indent)) == "invalid"


def test_a_revoked_lease_may_have_deleted_its_keys(tmp_path):
    revoke = operation(2, 300, 400, "leaseRevoke", {"LeaseRevoke": {"LeaseID": 7}}, {"Revision": 3})
    first = put(1, 100, 200, "a", "5", 2, lease=7)
    assert status_of(report(tmp_path, [first, revoke, get(1, 500, 600, "a", "", 3)])) == "valid"
    assert status_of(report(tmp_path, [first, get(1, 500, 600, "a", "", 3)])) == "invalid"


@pytest.mark.parametrize(
    ("lease", "call", "revision", "status"),
    [(7, 500, 2, "unknown"), (7, 500, 3, "unknown"), (7, 350, 2, "valid"), (8, 500, 3, "valid")],
)
def test_a_key_must_not_outlive_its_revoked_lease(tmp_path, lease, call, revision, status):
    revoke = operation(2, 300, 400, "leaseRevoke", {"LeaseRevoke": {"LeaseID": 7}}, {"Revision": 3})
    read = get(1, call, 600, "a", "5", revision)
    read["Output"]["Range"]["KVs"][0] |= {"Key": "a", "ModRevision": 2}
    operations = [put(1, 100, 200, "a", "5", 2, lease=lease), revoke, read]
    assert status_of(report(tmp_path, operations)) == status


def test_a_clock_that_stepped_back_is_named(tmp_path):
    with pytest.raises(MalformedHistoryError, match="ends before it starts"):
        read_history(report(tmp_path, [put(1, 200, 100, "a", "5", 2)]))


def update(call, value, expected, revision):
    found = put(2, call, call + 5, "a", value, revision)
    found["Input"]["Txn"]["Conditions"] = [{"Key": "a", "ExpectedRevision": expected}]
    return found


@pytest.mark.parametrize(
    ("last", "status"),
    [
        (get(2, 70, 80, "a", "y", 4, End="b"), "valid"),
        (get(2, 70, 80, "a", "y", 4, End="c", Limit=1), "valid"),
        (get(2, 70, 80, "a", "y", 4, End="c"), "invalid"),
        (get(2, 70, 80, "a", "x", 4, End="b"), "invalid"),
        (get(2, 70, 80, "a", "y", 3), "unknown"),
        (get(2, 55, 80, "a", "y", 3), "valid"),
        (put(2, 70, 80, "c", "w", 4), "unknown"),
        (put(2, 55, 80, "c", "w", 4), "unknown"),
        (update(70, "w", 3, 5), "valid"),
        (update(70, "w", 2, 5), "unknown"),
        (update(70, "w", 0, 5), "invalid"),
    ],
)
def test_ranges_revisions_and_conditions_of_etcd(tmp_path, last, status):
    first = [put(1, 10, 20, "a", "x", 2), put(1, 30, 40, "a", "y", 3), put(1, 50, 60, "b", "z", 4)]
    first.append(get(1, 62, 65, "b", "z", 4))
    assert status_of(report(tmp_path, [*first, last])) == status
    other = CheckOptions(more_files=(written(tmp_path, json.dumps(last), "other.json"),))
    assert check_path(report(tmp_path, first), other).status.value == status


def test_what_is_no_operation_of_etcd_is_refused_by_its_line(tmp_path):
    path = report(tmp_path, [put(1, 100, 200, "a", "5", 2), {"ClientId": 1, "Input": {}}])
    with pytest.raises(MalformedHistoryError, match=r"json:2: not an operation of etcd's"):
        read_history(path)


def test_the_folder_of_a_jepsen_test(tmp_path):
    run = tmp_path / "latest"
    run.mkdir()
    with pytest.raises(UsageError, match="its journal is missing"):
        history_in(run)
    with pytest.raises(UsageError, match="contains several runs: name one"):
        history_in(tmp_path)
    (run / "test.jepsen").write_bytes(b"JEPSEN\0\0\0\1\xae")
    with pytest.raises(UsageError, match=r"history.edn is missing; Jepsen writes it at the end"):
        check_path(run, CheckOptions())
    with pytest.raises(UsageError, match=r"binary store: use history.edn in the same directory"):
        check_path(run / "test.jepsen", CheckOptions())
    events = (":invoke\t:write", ":ok\t:write", ":invoke\t:read", ":ok\t:read")
    (run / "history.txt").write_text("".join(f"0\t{event}\t1\n" for event in events))
    assert status_of(run) == "valid"
    assert history_in(run) == run / "history.txt"
