"""Notes which branches of the source this process takes, and in which test.

The problem: coverage.py parses each source file anew in every process, and our tests start
thousands. That makes runs on hosts miss their deadlines. Many processes are also killed, and so
could not save their data at the end.

The method: `sys.monitoring` reports each direction of a conditional jump, and is then switched off
for it. Each report is appended to a log at once. So a branch is credited to the first test of a
process that takes it. This file also runs on nodes, and needs only Python 3.14 itself.
"""

import os
import sys

TOOL = 4
"""An id of `sys.monitoring` that neither debuggers nor coverage.py use."""


def begin(log, roots, case_file=None, on_start=None):
    """Append to a log from now on.

    roots: maps the folders of measured code to their names.
    case_file: names the current test, for a process that is no child of pytest.
    on_start: is given the code of each measured function before its first call.
    """
    if sys.version_info < (3, 14) or sys.monitoring.get_tool(TOOL):
        return
    monitoring, names = sys.monitoring, {}

    def name_file(path):
        found = (name + path[len(root) :] for root, name in roots.items() if path.startswith(root))
        return next(found, "")

    def note_start(code, _offset):
        path = code.co_filename
        if names.get(path) or (path not in names and names.setdefault(path, name_file(path))):
            monitoring.set_local_events(TOOL, code, events.BRANCH_LEFT | events.BRANCH_RIGHT)
            if on_start:
                on_start(code)
        return monitoring.DISABLE

    def use_file(path, flags, act, argument):
        """Open it anew: the code under test would close or count a descriptor that stayed."""
        descriptor = open_file(path, flags, 0o666)
        try:
            return act(descriptor, argument)
        finally:
            close(descriptor)

    def name_case():
        if case_file:
            return use_file(case_file, os.O_RDONLY, read, 65536).decode(errors="replace")
        return outer_case or environment.get("PYTEST_CURRENT_TEST", "")

    def note_branch(direction, code, offset):
        place = (names[code.co_filename], code.co_qualname, code.co_firstlineno, offset, direction)
        try:
            line = "\t".join(map(str, (*place, ascii(name_case().rpartition(" (")[0])))) + "\n"
            use_file(log, os.O_WRONLY | os.O_APPEND | os.O_CREAT, write, line.encode())
        except OSError:
            return None  # as in a sandbox, or out of descriptors: try again next time
        return monitoring.DISABLE

    # Tests may replace these.
    environment, open_file, read, write, close = os.environ, os.open, os.read, os.write, os.close
    # A test may start another pytest. What that takes belongs to the outer test.
    outer_case = environment.get("BRANCH_LOG_CASE") or environment.get("PYTEST_CURRENT_TEST")
    if outer_case:
        environment["BRANCH_LOG_CASE"] = outer_case
    events = monitoring.events
    monitoring.use_tool_id(TOOL, "branch log")
    monitoring.register_callback(TOOL, events.PY_START, note_start)
    for direction, event in enumerate((events.BRANCH_LEFT, events.BRANCH_RIGHT)):
        monitoring.register_callback(
            TOOL, event, lambda code, offset, _to, way=direction: note_branch(way, code, offset)
        )
    monitoring.set_events(TOOL, events.PY_START)
