"""Downloads Debian packages for a host that cannot reach its own apt sources.

The packages must fit the host, whatever the controller runs. So apt resolves them with private
lists, made from the host's sources, keys, architecture and installed packages.

The controller's apt does that if there is one, since a host may be small and emulated. Otherwise,
as on Fedora or macOS, the controller copies the sources' lists to the host. The apt there checks
their signatures, and names the files to download with their checksums.
"""

import base64
import hashlib
import http.client
import re
import shlex
import tempfile
import urllib.error
import urllib.request
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.cluster.programs import has_program, run_program
from splitbrain.core.errors import RemoteError, SetupError
from splitbrain.core.host import Host

STATUS = "/var/lib/dpkg/status"
_FOLDER = "/var/cache/splitbrain-lists"
_KEY_FOLDERS = ("/etc/apt/trusted.gpg.d", "/etc/apt/keyrings", "/usr/share/keyrings")
_APT_LIMIT_S = 1800.0
_ANSWER_LIMIT_S = 120.0
_INSTALL = ("install", "-y", "--no-remove", "--no-install-recommends")
_UPDATE = ("update", "-o", "APT::Update::Error-Mode=any")
# A script that succeeds if the host can download any of the given URLs. It uses apt's own
# downloader, which knows the host's proxies.
_PROBE = """folder=$(mktemp -d); trap 'rm -rf "$folder"' EXIT
for url; do
    /usr/lib/apt/apt-helper -o Acquire::Retries=0 -o Acquire::http::Timeout=10 \
        download-file "$url" "$folder/file" && exit
done"""
_PRINT_KEYS = """for folder; do for file in "$folder"/*.gpg "$folder"/*.asc; do
    case $file in *-removed-keys.*) continue ;; esac
    [ ! -s "$file" ] || echo "$file $(base64 -w 0 "$file")"
done; done"""
# A private apt.conf. `#clear` is a directive of apt, not a comment. Clearing `APT::Update` removes
# the hooks that would refresh and clean the machine's own caches.
_CONFIG = """#clear APT::Update;
#clear APT::Architectures;
#clear APT::Default-Release;
APT::Architecture "{architecture}";
APT::Architectures {{ "{architecture}"; }};
APT::Sandbox::User "root";
APT::Get::AllowUnauthenticated "false";
Acquire::AllowInsecureRepositories "false";
Acquire::AllowWeakRepositories "false";
Acquire::ForceHash "SHA256";
Acquire::GzipIndexes "false";
Debug::NoLocking "true";
Dir::Cache "{folder}";
Dir::Cache::archives "archives";
Dir::Cache::pkgcache "pkgcache.bin";
Dir::Cache::srcpkgcache "";
Dir::State "{folder}";
Dir::State::lists "lists";
Dir::State::status "{folder}/status";
Dir::Etc::sourcelist "{folder}/sources.list";
Dir::Etc::sourceparts "/dev/null";
Dir::Etc::preferences "/dev/null";
Dir::Etc::preferencesparts "/dev/null";
Dir::Etc::trusted "{folder}/none";
Dir::Etc::trustedparts "{folder}/keys";
"""


@dataclass(frozen=True, slots=True)
class Source:
    """One component of an apt source. uri: ends with a slash."""

    uri: str
    suite: str
    component: str

    @property
    def signed_index(self) -> str:
        return f"dists/{self.suite}/InRelease"

    def line(self, uri: str) -> str:
        """Return the source's line in sources.list, for the original or a copy."""
        return f"deb [target=Packages] {uri} {self.suite} {self.component}\n"


def unreachable_sources(host: Host) -> Sequence[Source]:
    """Return a host's apt sources on the web if it reaches none of them, and otherwise nothing."""
    fields = ("--format", "$(REPO_URI) $(RELEASE) $(COMPONENT)", "Created-By: Packages")
    listed = _output(host, "apt-get", "indextargets", "--no-release-info", *fields)

    # apt leaves a placeholder such as $(COMPONENT) as it is for a source that has no such field.
    rows = [line.split() for line in dict.fromkeys(listed.splitlines()) if "$(" not in line]
    sources = [Source(*row) for row in rows if row[0].startswith(("http://", "https://"))]
    urls = dict.fromkeys(source.uri + source.signed_index for source in sources)
    probe = host.run(("sh", "-c", _PROBE, "probe", *urls), timeout_s=_APT_LIMIT_S, check=False)
    return () if probe.exit_status == 0 else sources


def download_for(
    host: Host, sources: Sequence[Source], packages: Sequence[str]
) -> Mapping[str, bytes]:
    """Return packages, and the dependencies that a host lacks, by file name. Raises: SetupError."""
    architecture = _output(host, "dpkg", "--print-architecture").strip()
    if not re.fullmatch(r"[a-z0-9-]+", architecture):  # it becomes part of apt's settings here
        message = f"{host.node}: dpkg answered {architecture[:80]!r}, which is no architecture"
        raise SetupError(message, advice="check that its login shell prints nothing")
    download = _with_apt_here if has_program("apt-get") else _with_apt_of_host
    try:
        return download(host, sources, architecture, packages)
    except (SetupError, RemoteError) as error:
        message = f"{host.node} has no network, and {', '.join(packages)} cannot be downloaded "
        message += f"for its {sources[0].suite} on {architecture}: {error}"
        raise SetupError(message, advice=f"check that {sources[0].uri} has them") from error


def _with_apt_here(
    host: Host, sources: Sequence[Source], architecture: str, packages: Sequence[str]
) -> Mapping[str, bytes]:
    """Download with the controller's apt, configured like the host's in a temporary folder."""
    with tempfile.TemporaryDirectory(prefix="splitbrain-packages-") as name:
        folder = Path(name)
        for part in ("lists/partial", "archives/partial", "keys"):
            (folder / part).mkdir(parents=True)
        lines = [source.line(source.uri) for source in sources]
        for path, data in _apt_files(host, name, architecture, lines).items():
            (folder / path).write_bytes(data)
        with machine_network():
            for words in (_UPDATE, (*_INSTALL, "--download-only", *packages)):
                argv = ("apt-get", "-c", f"{folder}/apt.conf", *words)
                run_program(argv, limit_s=_APT_LIMIT_S, what="apt-get")
        return {path.name: path.read_bytes() for path in (folder / "archives").glob("*.deb")}


def _with_apt_of_host(
    host: Host, sources: Sequence[Source], architecture: str, packages: Sequence[str]
) -> Mapping[str, bytes]:
    """Let the host's apt choose the files from copied lists; download and verify them here."""
    copies = f"file:{_FOLDER}/copies/"
    lines = [source.line(f"{copies}{number}/") for number, source in enumerate(sources)]
    files = _apt_files(host, _FOLDER, architecture, lines)
    for number, source in enumerate(sources):
        listing = f"dists/{source.suite}/{source.component}/binary-{architecture}/Packages"
        # Copy two files: the signed index, and the package list in whichever compression exists.
        for alternatives in ([source.signed_index], [f"{listing}.xz", f"{listing}.gz", listing]):
            path, data = _fetch_first(source.uri, alternatives)
            files[f"copies/{number}/{path}"] = data
    apt = ("apt-get", "-qq", "-c", f"{_FOLDER}/apt.conf")
    try:
        host.run(("mkdir", "-p", f"{_FOLDER}/lists/partial", f"{_FOLDER}/archives/partial"))
        for path, data in files.items():
            host.put(data, f"{_FOLDER}/{path}")
        _output(host, *apt, *_UPDATE)
        wanted = _output(host, *apt, *_INSTALL, "--print-uris", *packages)
    finally:
        host.run(("rm", "-rf", _FOLDER))
    downloaded = {}
    for uri, name, _size, checksum in map(shlex.split, wanted.splitlines()):
        # The URI is in a copy, whose folder is named by the index of the real source.
        source_index, _, path = uri.removeprefix(copies).partition("/")
        _, downloaded[name] = _fetch_first(sources[int(source_index)].uri, [path])
        if checksum != f"SHA256:{hashlib.sha256(downloaded[name]).hexdigest()}":
            raise SetupError(f"{name} does not have the checksum that its source has signed")
    return downloaded


def _apt_files(
    host: Host, folder: str, architecture: str, lines: Sequence[str]
) -> dict[str, bytes]:
    """Return the files with which an apt in a folder decides as the host's would, by path."""
    files = {
        "apt.conf": _CONFIG.format(folder=folder, architecture=architecture).encode(),
        "sources.list": "".join(lines).encode(),
        "status": host.get(STATUS),
    }
    listed = _output(host, "sh", "-c", _PRINT_KEYS, "keys", *_KEY_FOLDERS)
    for number, line in enumerate(listed.splitlines()):
        name, _, encoded = line.rpartition(" ")
        files[f"keys/{number}{PurePosixPath(name).suffix}"] = base64.b64decode(encoded)
    return files


def _fetch_first(uri: str, paths: Sequence[str]) -> tuple[str, bytes]:
    """Return the first of these files that a source has, with its content."""
    for path in paths:
        try:
            with (
                machine_network(),
                urllib.request.urlopen(uri + path, timeout=_ANSWER_LIMIT_S) as answer,
            ):
                return path, answer.read()
        except urllib.error.HTTPError as error:
            error.close()
            if error.code != http.HTTPStatus.NOT_FOUND:
                raise SetupError(f"{uri}{path}: {error}") from error
        except (OSError, http.client.HTTPException) as error:
            raise SetupError(f"{uri}{path}: {error}") from error
    raise SetupError(f"{uri} has no file {paths[0]}")


def _output(host: Host, *argv: str) -> str:
    return host.run(argv, timeout_s=_APT_LIMIT_S).stdout.decode(errors="replace")
