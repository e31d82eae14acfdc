"""docs/databases has a page for every database, with all its options."""

from pathlib import Path

import pytest
from page_generators import databases
from site_builder.listings import with_listings

from splitbrain import catalog

DATABASES = (
    "etcd",
    "redis",
    "postgres",
    "patroni",
    "zookeeper",
    "rabbitmq",
    "nats",
    "galera",
    "mongodb",
    "kafka",
    "cassandra",
    "hazelcast",
    "mysql",
)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("system", DATABASES)
def test_every_option_is_on_the_site(repository: Path, system: str) -> None:
    page = f"docs/databases/{system}"
    text = with_listings(page, (repository / f"{page}.md").read_text())
    options = text.split("## Options", 1)[1].split("\n## ", 1)[0]
    for option in catalog.system_defaults(system):
        assert f"\n| `{option}` |" in options, option
    assert "|  |" not in options, "give each option a docstring"


def test_every_database_has_a_generated_page_that_the_index_links(repository: Path) -> None:
    built_in = {name for name in catalog.names("system") if _is_database(name)}
    assert set(databases.NAMES) == set(DATABASES) == built_in
    index = (repository / "docs/databases/README.md").read_text()
    assert [name for name in DATABASES if f"]({name}.md)" not in index] == []


def _is_database(name: str) -> bool:
    system = catalog.system(name, {}, seed=0)
    return ".databases." in type(system).__module__
