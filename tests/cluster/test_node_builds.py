"""What a node says about the files of two builds."""

import pytest

from splitbrain.cluster.agent import builds


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setattr(builds, "known", list)
    files = {"v1/db": "1", "v1/lib": "same", "v2/db": "2", "v2/lib": "same", "copy/db": "1"}
    for name, text in {**files, "v1/next/db": "2"}.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


@pytest.mark.parametrize(
    ("word", "old", "new", "is_new", "is_stale"),
    [
        ("{}/v2/db", "v1", "v2", True, False),
        ("--program={}/v2/db", "v1", "v2", True, False),
        ("{}/v1/db", "v1", "v2", False, True),
        ("exec {}/copy/db --fast", "v1", "v2", False, True),
        ("{}/v1/lib", "v1", "v2", False, False),
        ("{}/copy/db", "v1/db", "v2/db", False, True),
        ("{}/v1/next/db", "v1", "v1/next", True, False),
        ("{}/v1/next/db", "v1/next", "v1", False, True),
    ],
)
def test_a_file_is_new_or_stale_by_its_place_and_content(root, word, old, new, is_new, is_stale):
    homes = [str(root / old), str(root / new)]
    seen = builds.inspect({"argv": [word.format(root)], "env": [], "homes": homes})
    assert (bool(seen["in_new_home"]), bool(seen["stale"])) == (is_new, is_stale)


def test_a_digest_changes_with_the_content_and_not_with_the_time(root):
    request = {"paths": [str(root / "copy")], "words": [f"echo 1 >{root}/copy/db"]}
    request["only_code"] = False
    before = builds.digest_files(request)
    (root / "copy/db").write_text("1")
    assert builds.digest_files(request) == before

    (root / "copy/db").write_text("2")
    after = builds.digest_files(request)
    assert [after[path] != digest for path, digest in before.items()] == [True, True]


def test_a_folder_of_code_does_not_change_with_its_logs(root):
    request = {"paths": [str(root / "v1")], "words": [], "only_code": True}
    before = builds.digest_files(request)
    (root / "v1/next/run.log").write_text("started")
    assert builds.digest_files(request) == before

    (root / "v1/next/module.py").write_text("pass")
    assert builds.digest_files(request) != before
