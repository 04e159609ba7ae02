"""Builds the measured programs from one commit, and keeps copies of them."""

import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
# Changes of these files do not affect a program.
NOT_SOURCES = [":!*.md", ":!*.svg", ":!.ci", ":!tests/bench/figures"]


@dataclass(frozen=True)
class Build:
    arguments: str
    # By the names that commands use, below the folder `target`.
    files: dict[str, str]


BUILDS = [
    Build("--release -p bench -p tpch", {"bench": "release/bench", "tpch": "release/tpch"}),
    # Together, so that the engine is compiled only once.
    Build(
        "--profile dist -p clusterd -p compute --bin clusterd --example floor --features compute/examples",
        {"clusterd": "dist/clusterd", "engine": "dist/examples/floor"},
    ),
    Build("--release --manifest-path tests/bench/floor/Cargo.toml", {"by_hand": "release/floor"}),
    Build("--release --manifest-path tests/bench/feldera/Cargo.toml", {"feldera": "release/feldera"}),
]


def measured_commit(folder: Path) -> str:
    """The commit at which the folder was begun."""
    file = folder / "commit"
    if not file.exists():
        file.write_bytes(subprocess.check_output(["git", "rev-parse", "--short=8", "HEAD"], cwd=ROOT))
    return file.read_text().strip()


def check_sources(folder: Path, commit: str) -> None:
    if subprocess.run(["git", "diff", "--quiet", commit, "--", *NOT_SOURCES], cwd=ROOT, check=False).returncode:
        sys.exit(f"The sources differ from commit {commit}. Commit your changes, and remove {folder}.")


@dataclass(frozen=True)
class Programs:
    folder: Path

    @staticmethod
    def build(folder: Path, commit: str) -> "Programs":
        """Builds the programs that the folder lacks."""
        target = ROOT / "target"
        for build in BUILDS:
            if all((folder / name).exists() for name in build.files):
                continue
            check_sources(folder, commit)
            command = ["cargo", "build", "--locked", f"--target-dir={target}", *build.arguments.split()]
            subprocess.run(command, cwd=ROOT, check=True)
            check_sources(folder, commit)
            for name, file in build.files.items():
                Path(shutil.copy(target / file, folder / "partial")).replace(folder / name)
        return Programs(folder)

    def command(self, text: str) -> list[str]:
        """The words of a command, in which `{name}` stands for a program and `{folder}` for their folder."""
        paths = {name: self.folder / name for build in BUILDS for name in build.files}
        return [word.format(folder=self.folder, **paths) for word in text.split()]
