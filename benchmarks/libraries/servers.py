"""Build the server for a release of a library, and print its directory for `--home`."""

import argparse
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path

from released_bugs import Library, read_table

from splitbrain.core.errors import SetupError
from splitbrain.releases.build_tool import run_tool
from splitbrain.releases.go_toolchain import ADVICE, OLDEST, find_go

HERE = Path(__file__).resolve().parent
BUILD = HERE.parents[1] / "build/libraries"
MANIFEST = """\
[package]
name = "{name}"
edition = "2024"

[workspace]

[profile.release]
opt-level = 1
debug = 1
panic = "abort"

[dependencies]
"""


def build(name: str, library: Library, release: str) -> Path:
    """Return the directory that has bin/server. Raises: SetupError with the compiler's reason."""
    home = BUILD / f"{name}-{release}"
    for folder in ("bin", "src"):
        (home / folder).mkdir(parents=True, exist_ok=True)
    versions = {library.package: release, **library.pins.get(release, {})}
    adapter = HERE / "adapters" / library.adapter
    if adapter.suffix == ".go":
        _build_go(home, adapter, versions)
    else:
        _build_rust(home, adapter, versions, major=release.partition(".")[0])
    return home


def _build_go(home: Path, adapter: Path, versions: Mapping[str, str]) -> None:
    source = home / "src"
    shutil.copy2(HERE / "frames/frame.go", source)
    shutil.copy2(adapter, source / "adapter.go")
    required = "".join(f"require {module} v{version}\n" for module, version in versions.items())
    (source / "go.mod").write_text(f"module example.com/server\ngo {OLDEST}\n{required}")
    run_tool(
        [str(find_go()), "build", "-mod=mod", "-buildvcs=false", "-o", "../bin/server"],
        missing=ADVICE,
        environment={"CGO_ENABLED": "0"},
        folder=source,
    )


def _build_rust(home: Path, adapter: Path, versions: Mapping[str, str], major: str) -> None:
    shutil.copy2(HERE / "frames/frame.rs", home / "src/main.rs")
    shutil.copy2(adapter, home / "src/adapter.rs")
    name = f"server-{home.name.replace('.', '-')}"
    required = "".join(f'{crate} = "={version}"\n' for crate, version in versions.items())
    (home / "Cargo.toml").write_text(MANIFEST.format(name=name) + required)
    target = BUILD / "target"  # shared, since releases have most dependencies in common
    run_tool(
        ["cargo", "rustc", "--release", "--message-format=short", "--", f'--cfg=major="{major}"'],
        missing="install Rust",
        environment={"CARGO_TARGET_DIR": str(target)},
        folder=home,
    )
    (home / "bin/server").unlink(missing_ok=True)  # another hunt may be running it
    shutil.copy2(target / "release" / name, home / "bin/server")


def main() -> None:
    """Build the release that the command line names."""
    libraries = read_table().libraries
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("library", choices=libraries)
    parser.add_argument("release", help="such as 1.2.3")
    given = parser.parse_args()
    try:
        print(build(given.library, libraries[given.library], given.release))
    except SetupError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
