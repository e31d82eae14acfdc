"""Releases of empty files, with which runs can be prepared without fetching a database."""

from collections.abc import Callable
from pathlib import Path

from splitbrain.runs.preparation import local_files

_FILES = (
    *("bin/mongod", "bin/mysqld", "bin/valkey-server"),
    *("lib/apache-cassandra-{}.jar", "lib/hazelcast-{}.jar", "libs/kafka-clients-{}.jar"),
)


def use_empty_releases(replace: Callable[[object, str, object], None], folder: Path) -> None:
    def release_path(_: object, version: str) -> Path:
        for name in _FILES:
            file = folder / version / name.format(version)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.touch(0o755)
        return folder / version

    replace(local_files, "has_release", lambda *_: True)
    replace(local_files, "release_path", release_path)
