"""A daemon that does not start is reported with the line that says why, not with its stack."""

import pytest

from splitbrain.cluster.agent.fatal_lines import fatal_lines

GOROUTINE = (
    "\ngoroutine 1 [running]:\nmain.(*S).run(0xc000, {0x1, 0x2})\n\t/src/main.go:97 +0x41b\n"
)
JAVA = "\tat kv.Main.start(Main.java:3)\n" * 50


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ("panic: connection refused\n" + GOROUTINE * 500, "panic: connection refused"),
        (
            "F0102 10:11:12 s3.go:7] connection refused\n" + GOROUTINE + "closing\n" * 9,
            "F0102 10:11:12 s3.go:7] connection refused | ... | closing | closing",
        ),
        (
            f'Exception in thread "main" kv.Failed\n{JAVA}Caused by: BindError: busy\n{JAVA}',
            'Exception in thread "main" kv.Failed | Caused by: BindError: busy',
        ),
        (
            'Traceback (most recent call last):\n  File "kv", line 1\n    import raft\nE: raft\n',
            "Traceback (most recent call last): | E: raft",
        ),
        (
            "error: no flag --x\n" + "  -v verbose\n" * 9,
            "error: no flag --x | ... | -v verbose | -v verbose",
        ),
        ("Segmentation fault\n#0 commit\n#1 start\n", "Segmentation fault | #0 commit"),
        ("panicked at a.rs:1:2:\ntorn\nBACKTRACE:\n 0: kv::f\n", "panicked at a.rs:1:2: torn"),
        (f"SIGBUS: bus error\nPC=0x1 m=0\n{GOROUTINE}rax    0x0\n", "SIGBUS: bus error"),
        ("    only indented\n", "only indented"),
        ("\n", "no output"),
        (
            f"IOException: no snapshot\n{JAVA}" + "INFO\n" * 5 + "ERROR Exiting JVM with code 1\n",
            "IOException: no snapshot | ... | INFO | ERROR Exiting JVM with code 1",
        ),
    ],
    ids=range(11),
)
def test_the_fatal_line_is_shown(output, expected):
    assert fatal_lines(output.encode()) == expected
