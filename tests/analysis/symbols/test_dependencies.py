"""Which dependencies of a program get places."""

import os
import shutil
import subprocess

import pytest

from splitbrain.analysis.symbols import dwarf
from splitbrain.analysis.symbols.dependencies import LIMIT_BYTES, Package, choose
from splitbrain.analysis.symbols.program import read_program
from splitbrain.analysis.symbols.source_files import SourceFiles
from splitbrain.cluster.clock_libraries import C_STANDARD
from splitbrain.core.places import OWN_PACKAGE, Function, Program
from splitbrain.releases.go_toolchain import find_go

pytestmark = pytest.mark.linux


def write(file, text):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def packages(file, *named):
    """Return those with places, and those left out."""
    program = read_program("own", file.read_bytes(), named)
    return {function.package for function in program.functions}, {*program.left_out}


def test_stores_are_always_chosen_and_others_with_locks_while_there_is_room():
    found = {
        OWN_PACKAGE: Package(uses={"near", "facade", "plain"}),
        "near": Package(LIMIT_BYTES - 1, {"far"}, locks=True),
        "far": Package(9, {"near"}, locks=True),
        "facade": Package(1, {"store"}),
        "store": Package(9 * LIMIT_BYTES, syncs=True),
        "plain": Package(),
        "not_used": Package(syncs=True),
    }
    assert {*choose(found, [])} == {"near", "facade", "store"}
    assert {*choose(found, ["far", "not-*", "lain"])} == found.keys() - {OWN_PACKAGE, "plain"}


@pytest.mark.thorough
def test_go_has_places_in_a_store_and_a_cache_but_not_behind_a_logger(tmp_path):
    modules = {
        "store": ("os", "os.Stdout.Sync()"),
        "cache.v2": ("sync", "new(sync.Mutex).Lock()"),
        "plain": ("os", "os.Getpid()"),
        "zap": ("example.org/rotate", "lib.Do()"),
        "rotate": ("os", "os.Stderr.Sync()"),
    }
    required = "module example.com/db\n"
    for name, (imported, body) in modules.items():
        write(tmp_path / name / "go.mod", f"module example.org/{name}\n")
        source = f'package lib\nimport "{imported}"\n//go:noinline\nfunc Do() {{ {body} }}\n'
        write(tmp_path / name / "lib.go", source)
        required += f"require example.org/{name} v0.0.0\nreplace example.org/{name} => ./{name}\n"
    imports = "".join(f'import m{n} "example.org/{it}"\n' for n, it in enumerate([*modules][:4]))
    steps = "".join(f"//go:noinline\nfunc f{n}() {{ m{n % 4}.Do() }}\n" for n in range(12))
    calls = "; ".join(f"f{n}()" for n in range(12))
    write(tmp_path / "go.mod", required)
    write(tmp_path / "main.go", f"package main\n{imports}{steps}func main() {{ {calls} }}\n")
    command = [find_go(), "build", "-buildvcs=false", "-ldflags=-s"]
    subprocess.run(command, cwd=tmp_path, env=os.environ | {"CGO_ENABLED": "0"}, check=True)
    paths = [f"example.org/{name}" for name in modules]
    assert packages(tmp_path / "db") == ({OWN_PACKAGE, *paths[:2]}, {*paths[2:]})
    assert "example.org/zap" in packages(tmp_path / "db", "zap")[0]


@pytest.mark.thorough
@pytest.mark.skipif(not shutil.which("rustc"), reason="needs rustc")
@pytest.mark.parametrize("debug", ["-Cdebuginfo=1", "-Cstrip=debuginfo"])
def test_rust_has_places_in_a_store(tmp_path, debug):
    crates = {"my-store": 'std::fs::File::open("a").unwrap().sync_all()', "plain": "println!()"}
    rustc = ["rustc", "--edition=2024", debug, "-L."]
    for name, body in crates.items():
        source = tmp_path / f".cargo/registry/src/index/{name}-1.0.0/{name}.rs"
        write(source, f"pub fn work() {{ let _ = {body}; }}")
        subprocess.run([*rustc, "--crate-type=lib", source], cwd=tmp_path, check=True)
    write(tmp_path / "db.rs", "fn main() { my_store::work(); plain::work(); }")
    subprocess.run(
        [*rustc, "--extern=my_store", "--extern=plain", "db.rs"], cwd=tmp_path, check=True
    )
    assert packages(tmp_path / "db") == ({OWN_PACKAGE, "my_store"}, {"plain"})


def test_a_bundled_library_has_places_if_it_is_named_and_fits(tmp_path, monkeypatch):
    project = tmp_path / "external/db"
    write(project / "main.c", "void eval(void); int main(void) { eval(); }")
    write(project / "deps/lua/lua.c", "int a; void eval(void) {" + "a++;\n" * 1000 + "}")
    subprocess.run(["cc", C_STANDARD, "-g", "main.c", "deps/lua/lua.c"], cwd=project, check=True)
    assert packages(project / "a.out") == ({OWN_PACKAGE}, {"lua"})
    assert packages(project / "a.out", "lua") == ({OWN_PACKAGE, "lua"}, set())
    monkeypatch.setattr(dwarf, "LINES_LIMIT_BYTES", 500)
    assert packages(project / "a.out", "lua") == ({OWN_PACKAGE}, {"lua"})


@pytest.mark.parametrize(
    ("path", "package"),
    [
        ("/db/src/main.rs", OWN_PACKAGE),
        ("/usr/local/cargo/registry/src/index/lsm-tree-1.1.2-rc.1/src/lib.rs", "lsm_tree"),
        ("/u/.cargo/git/checkouts/sled-12ab/34cd/src/lib.rs", "sled"),
        ("/u/.cargo/git/checkouts/sled-12ab/34cd/crates/pages/src/lib.rs", "pages"),
        ("/db/vendor/redb/src/lib.rs", "redb"),
        ("/rustc/12ab/library/std/src/fs.rs", None),
        ("/cargo/registry/25cdd57fae9f0462/gimli-0.34.0/src/read/line.rs", None),
        ("/cargo/registry/25cdd57fae9f0462/lsm-tree-2.0.1/src/lib.rs", "lsm_tree"),
        ("/u/.cargo/registry/src/index/gimli-0.34.0/src/lib.rs", "gimli"),
    ],
)
def test_the_path_of_a_file_names_its_crate(path, package):
    assert SourceFiles(["/db/src/main.rs", path]).package_of(path) == package


@pytest.mark.thorough
@pytest.mark.skipif(not shutil.which("rustc"), reason="needs rustc")
def test_rust_functions_are_selected_by_the_names_in_their_source(tmp_path):
    log = "struct Log<T>(T); impl<T> Log<T> { fn commit(&self) {} }"
    write(
        tmp_path / "db.rs", f"{log}\nfn apply<T>(_: T) {{}}\nfn main() {{ apply(Log(1).commit()) }}"
    )
    subprocess.run(["rustc", "--edition=2024", "-g", "db.rs"], cwd=tmp_path, check=True)
    program = read_program("own", (tmp_path / "db").read_bytes())
    assert program.offsets_at("db::Log*::commit")
    assert program.offsets_at("db::apply")


def test_a_name_that_the_own_code_has_does_not_mean_a_dependency():
    own = Function("flush", "/db/store.go", 9, (1,), (10,))
    program = Program("db", (own, Function("flush", "/wal/store.go", 9, (2,), (20,), "wal")))
    patterns = ("flush", "store.go:2", "wal/*", "*")
    assert [*map(program.offsets_at, patterns)] == [[10], [20], [20], [10, 20]]
