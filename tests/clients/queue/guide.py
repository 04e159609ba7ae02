"""Runs the examples of docs/guides/procrastinate.md, which install the application of the check."""

import os
import re
import subprocess
import sys
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs/guides/procrastinate.md"
TASK = "tasks.send_receipt"
COMMAND_SECONDS_MAX = 120

# Stands in for the guide's block `environment`. The caller has set the variables that name the server.
ENVIRONMENT = os.environ | {
    "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
    "PYTHONPATH": ".",
    "PROCRASTINATE_APP": "tasks.app",
}


def follow(folder: Path) -> None:
    for language, name, text in re.findall(r"```(\S+) ?(\S*)\n(.*?)```", PAGE.read_text(), re.DOTALL):
        if language == "python":
            (folder / name).write_text(text)
        elif language == "sql":
            printed = _run(folder, "psql", "-qX", "--pset=footer=off", "--command", text)
            shown = [line.removeprefix("--") for line in text.splitlines() if line.startswith("--")]
            assert printed.split() == " ".join(shown).split(), f"{text}printed:\n{printed}"
        elif name != "environment":
            _run(folder, "bash", "-ec", text)


def _run(folder: Path, *command: str) -> str:
    result = subprocess.run(command, cwd=folder, env=ENVIRONMENT, capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX, check=False)
    assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
    return result.stdout
