"""The formats that are read. A new one needs a reader, a record here, and a rule in `recognize`.

The exact reader of a format defines what a file means. It yields one `Event` at a time, names the
line of each error, and `Pairing` makes operations of its events. It is all that a format needs.

Some formats also have a fast reader, because an object for each event makes reading a large file
take several times as long as checking it. A fast reader builds columns (`event_table`), which
`vectorized_pairing` pairs. Either may give up at any point, by returning None or raising
MalformedHistoryError; then the exact reader starts again. The fast code therefore need not handle
rare syntax, and its error messages are never shown. But any result that it does return must equal
that of the exact reader.
In tests/formats, test_quick_route.py, test_similar_lines.py and test_ordinary_files.py compare the
two on generated files.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib import import_module
from pathlib import Path
from typing import Any

from splitbrain.core.value import Value
from splitbrain.formats.field_names import ReaderState


@dataclass(frozen=True, slots=True, kw_only=True)
class Format:
    """A format of histories, with one of three kinds of exact reader.

    Readers are named as "module:function", so that only the one in use is imported.
    """

    name: str
    description: str
    suffixes: tuple[str, ...] = ()
    """Files with such a name have this format."""
    event_reader: str = ""
    """An exact reader that yields an `Event` for each entry, or None for a fault or a note."""
    fast_reader: str = ""
    """The fast reader: returns the same events as an `EventTable`."""
    operation_reader: str = ""
    """An exact reader for files that list whole operations, not events. It returns `Paired`."""
    history_reader: str = ""
    """An exact reader for files that need no interpretation. It returns `Imported`."""
    has_header: bool = False
    """Whether the first line may be a `Header`."""
    observes_failed_cas: bool = False
    """What a failed compare-and-set without an error means, unless the user says otherwise.

    If true, it shows that the key had another value. If false, the operation is dropped.
    """
    facts: Mapping[str, Value] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    """The assumptions about every history of this format."""


def read_with(reader: str, path: Path, reader_state: ReaderState) -> Any:  # noqa: ANN401 - see `Format`
    """Call one of the readers of a format."""
    module, function = reader.split(":")
    return getattr(import_module(f"splitbrain.formats.readers.{module}"), function)(
        path, reader_state
    )


EDN = Format(
    name="jepsen-edn",
    description="Jepsen and Knossos: EDN maps, one after another or in a vector",
    event_reader="edn:edn_events",
    fast_reader="edn_table:edn_table",
    has_header=True,
)
JEPSEN_LOG = Format(
    name="jepsen-log",
    description="the operations in Jepsen's log, as in Porcupine's etcd_NNN.log",
    event_reader="jepsen_log:jepsen_log_events",
    fast_reader="jepsen_log:jepsen_log_table",
    observes_failed_cas=True,
)
PORCUPINE_KV = Format(
    name="porcupine-kv",
    description="Porcupine's key-value histories: EDN maps with get, put and append",
    event_reader=EDN.event_reader,
    fast_reader=EDN.fast_reader,
    facts={"initial": ""},
)
PLUME = Format(
    name="plume",
    description="text of Plume, PolySI, DBCop and AWDIT: r(KEY,VALUE,SESSION,TRANSACTION)",
    operation_reader="awdit:plume_transactions",
    notes=("a read of 0 that no transaction wrote is a read of the initial value",),
)
AWDIT = Format(
    name="awdit",
    description="AWDIT's text for tests: r KEY VALUE and w KEY VALUE in transactions, "
    "without times",
    operation_reader="awdit:awdit_transactions",
)
DBCOP = Format(
    name="dbcop",
    description="DBCop's JSON: sessions of transactions with Read and Write events, without times",
    event_reader="dbcop:dbcop_events",
)
JSON_LINES = Format(
    name="jsonl",
    description="JSON lines: one event a line",
    suffixes=(".jsonl", ".ndjson"),
    event_reader="json_lines:json_events",
    fast_reader="json_lines:json_table",
    has_header=True,
)
JSON = Format(
    name="json",
    description="JSON: an array of events, or events over several lines each",
    event_reader="json_lines:json_array_events",
)
JSON_OPERATIONS = Format(
    name="json-operations",
    description="JSON lines or an array: one operation an object, with its start and its end",
    event_reader="json_operations:json_operation_events",
)
ETCD = Format(
    name="etcd-operations",
    description="operations.json of etcd's robustness tests",
    event_reader="etcd_operations:etcd_operation_events",
    notes=(
        (
            "transactions and ranges are split by their keys; a deleted key holds null; conditions "
            "that failed or are on versions, and values at old revisions, are not checked"
        ),
    ),
)
CSV = Format(
    name="csv",
    description="a table in text: an event or an operation a row, and a row of names above",
    suffixes=(".csv", ".tsv"),
    event_reader="spreadsheet:csv_events",
    fast_reader="csv_table:csv_table",
)
EXCEL = Format(
    name="excel",
    description="the same in an Excel workbook",
    suffixes=(".xlsx",),
    event_reader="workbook:workbook_events",
    fast_reader="workbook:workbook_table",
)
PARQUET = Format(
    name="parquet",
    description="Parquet: one operation a row, with the columns of `splitbrain manual histories`",
    suffixes=(".parquet",),
    history_reader="parquet:parquet_history",
)

KNOWN = tuple(item for item in tuple(globals().values()) if isinstance(item, Format))
