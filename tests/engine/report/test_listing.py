"""The tables of `splitbrain list` and `splitbrain doctor`."""

from splitbrain.engine.report.terminal.listing import show_doctor, show_listing

COMMAND = "apt-get install --no-install-recommends openssh-server nftables iproute2 util-linux"


def test_listing(samples):
    console = samples.plain_console(60)
    show_listing(
        console,
        "nemeses",
        {
            "kill": "kills daemons with SIGKILL and starts them",
            "partition": "cuts the network: halves, one node, rings, bridges, one way",
        },
    )
    assert samples.written(console).splitlines() == [
        "nemeses",
        "  kill       kills daemons with SIGKILL and starts them",
        "  partition  cuts the network: halves, one node, rings,",
        "             bridges, one way",
    ]


def test_empty_listing_prints_none(samples):
    console = samples.plain_console()
    show_listing(console, "bugs", {})
    assert samples.written(console) == "bugs\n  none\n"


def test_doctor_prints_commands_without_line_breaks(samples):
    console = samples.plain_console(50)
    show_doctor(
        console,
        [
            ("embedded", "OK", []),
            ("vagrant", "MISSING", [("there is no sshd", COMMAND), ("no /dev/kvm", "")]),
        ],
    )
    assert samples.written(console).splitlines() == [
        "embedded  OK",
        "vagrant   MISSING",
        "  there is no sshd",
        f"    → {COMMAND}",
        "  no /dev/kvm",
    ]


def test_control_characters_in_rows_are_escaped(samples):
    for console in (samples.plain_console(), samples.ascii_console()):
        show_listing(console, "[b]t\x1b", {"[red]n\n": "\x1b[2J\u202e …"})
        show_doctor(console, [("[red]c\x1b", "[b]", [("\x1b[2J", "rm\n-rf\u202e")])])
        text = samples.written(console)
        assert not set(text) & set("\x1b\u202e")
        assert "[red]n\\n" in text
        assert "rm\\n-rf" in text
