"""Makes the README's picture: the beginning of a real demonstration, with its colours, as SVG."""

import re
import sys
from pathlib import Path

from rich.console import Console
from rich.terminal_theme import TerminalTheme

from splitbrain.core.exit_code import VALID
from splitbrain.demos import embedded, run_demo

SCENES_SHOWN = 2
_THEME = TerminalTheme(
    background=(24, 26, 32),
    foreground=(222, 225, 230),
    normal=[
        (24, 26, 32),
        (230, 80, 80),
        (110, 200, 120),
        (230, 190, 90),
        (100, 160, 240),
        (200, 130, 230),
        (90, 195, 210),
        (255, 255, 255),
    ],
)


def capture(target: Path) -> int:
    """Run the first scenes, write the picture if they went as expected, return the exit code."""
    console = Console(width=80, record=True, highlight=False, markup=False, emoji=False)
    code = embedded.demonstrate(console, SCENES_SHOWN, has_ending=False)
    if code == VALID:
        svg = console.export_svg(title="make demo", theme=_THEME, unique_id="demo")
        # Rich links to a font on the web, and the manual has to work offline.
        svg = re.sub(r"@font-face \{.*?\}", "", svg, flags=re.DOTALL)
        svg = svg.replace("Fira Code,", "Menlo, DejaVu Sans Mono, Consolas,")
        target.write_text(re.sub(r"\s+\n", "\n", svg), encoding="utf-8")
    return code


if __name__ == "__main__":
    run_demo("demo-picture", lambda: capture(Path(sys.argv[1])))
