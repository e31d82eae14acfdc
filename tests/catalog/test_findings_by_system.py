"""The findings of one system are found without those of the others."""

from splitbrain import catalog


def test_each_finding_is_in_the_package_of_its_system():
    by_system = [found for system in catalog.SYSTEMS for found in catalog.findings(system)]
    assert sorted(found.name for found in by_system) == sorted(
        found.name for found in catalog.findings()
    )


def test_a_users_system_has_no_findings():
    assert catalog.findings("mine.py:Mine") == ()
