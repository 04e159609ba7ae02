"""Runs the examples of docs/guides/django.md: the advised view must make the report 20 times faster.

    check.py FOLDER

PGHOST, PGPORT, PGUSER and PGDATABASE name a new node. The guide's files are written to the folder.
"""

import re
import subprocess
import sys
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs/guides/django.md"
SPEEDUP_MIN = 20
COMMAND_SECONDS_MAX = 600


def main() -> None:
    folder = Path(sys.argv[1])
    reports = []
    for language, name, text in re.findall(r"```(\S+) ?(\S*)\n(.*?)```", PAGE.read_text(), re.DOTALL):
        if language == "python":
            (folder / name).write_text(text)
        elif language == "sql":
            printed = run(folder, "psql", "-qXAt", "--command", text)
            shown = [line.removeprefix("--") for line in text.splitlines() if line.startswith("--")]
            assert printed.split() == " ".join(shown).split(), f"{text}printed:\n{printed}"
        elif language == "sh" and name != "environment":
            script, *arguments = text.split()[1:]
            printed = run(folder, sys.executable, script, *arguments)
            if not arguments:
                reports.append(printed.splitlines())
    (*slow_rows, slow), (*fast_rows, fast) = reports
    print(f"the report took {slow} without the view, and {fast} with it")
    assert slow_rows and slow_rows == fast_rows, f"{slow_rows} != {fast_rows}"
    assert float(slow.split()[0]) >= SPEEDUP_MIN * float(fast.split()[0])


def run(folder: Path, *command: str) -> str:
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX, check=False)
    assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
    return result.stdout


if __name__ == "__main__":
    main()
