"""Each database needs only its own client library, and names the extra that has it."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.catalog.plugins import DRIVER_EXTRAS

DATABASES = [name for name, entry in catalog.SYSTEMS.items() if ".databases." in entry.reference]


def test_each_extra_has_one_driver_and_databases_has_all():
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    for module, extra in DRIVER_EXTRAS.items():
        (requirement,) = extras[extra]
        assert requirement.startswith(module.replace("_", "-"))
    drivers = [requirement.partition(" ;")[0] for requirement in extras["databases"]]
    assert drivers == sorted(extras[extra][0] for extra in DRIVER_EXTRAS.values())


@pytest.mark.slow("other cases in CI take nearly all its branches", but=["etcd"])
@pytest.mark.parametrize("name", DATABASES)
def test_a_database_loads_without_the_other_drivers(name):
    own = {"patroni": "postgres", "galera": "mysql"}.get(name, name)
    missing = {module: None for module, extra in DRIVER_EXTRAS.items() if extra != own}
    code = (
        f"import sys; sys.modules.update({missing}); from splitbrain import catalog\n"
        f"catalog.system({name!r}, {{}}, seed=0); catalog.findings()"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
