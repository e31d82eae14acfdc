"""The release that is taken when the user names none."""

import pytest

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan
from splitbrain.releases.debian import is_packaged
from splitbrain.runs.preparation import local_files, upgrade_releases
from splitbrain.system_under_test.databases.redis.system import Redis

VERSIONS = {
    "hazelcast": ["5.3.7", "5.3.8", "5.3.10", "5.4.0", "5.7.0", "6.0.0-BETA-1"],
    "postgres": ["17.2", "17.10", "18.6"],
    "etcd": ["3.6.17", "3.7.5"],
}


def newest(name: str, monkeypatch: pytest.MonkeyPatch, **programs: str) -> str:
    system = catalog.system(name, {}, seed=0)
    key = system.releases.origin, system.releases.program
    monkeypatch.setitem(upgrade_releases._version_cache, key, VERSIONS[name])
    return upgrade_releases._find_newest_release(Plan(system=name, workload="", **programs), system)


def test_an_upgrade_goes_as_far_as_the_system_supports(monkeypatch: pytest.MonkeyPatch) -> None:
    assert newest("hazelcast", monkeypatch, release="5.3.7") == "5.3.10"
    assert newest("postgres", monkeypatch, release="17.2") == "17.10"
    assert newest("postgres", monkeypatch, home="/opt/postgres") == "18.6"
    assert newest("etcd", monkeypatch, release="3.6.17") == "3.7.5"


def test_an_upgrade_that_cannot_work_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(UsageError, match=r"5\.4\.0 has no newer release .* --release 5\.3\.8"):
        newest("hazelcast", monkeypatch, release="5.4.0")
    with pytest.raises(UsageError, match="say which one it starts with"):
        newest("postgres", monkeypatch, cluster="vagrant")
    with pytest.raises(UsageError, match=r"3\.7\.5 is the newest release of etcd"):
        newest("etcd", monkeypatch, release="3.7.5")


@pytest.mark.parametrize(("has_package", "release"), [(True, None), (False, "9.1.0")])
def test_valkey_is_fetched_where_it_is_not_packaged(
    monkeypatch: pytest.MonkeyPatch, has_package: bool, release: str | None
) -> None:
    monkeypatch.setattr(f"{Redis.__module__}.is_packaged", lambda _: has_package)
    assert Redis(server="valkey").default_release == release
    assert Redis().default_release is None


@pytest.mark.slow("other cases in CI take all its branches")
def test_apt_is_asked_for_packages() -> None:
    assert is_packaged("dpkg")
    assert not is_packaged("splitbrain-no-such-package")


@pytest.mark.parametrize(("cluster", "release"), [("embedded", None), ("vagrant", "9.1.0")])
def test_the_controllers_package_of_valkey_says_nothing_about_guests(
    monkeypatch: pytest.MonkeyPatch, cluster: str, release: str | None
) -> None:
    monkeypatch.setattr(f"{Redis.__module__}.is_packaged", lambda _: True)
    monkeypatch.setattr(local_files, "has_release", lambda *_: True)
    plan = Plan(system="redis", workload="register", cluster=cluster)
    assert local_files.with_fetched_release(plan, Redis(server="valkey")).release == release
    assert local_files.with_fetched_release(plan, Redis()).release is None
