#!/usr/bin/env python3
"""Writes the answers of a PostgreSQL 15 server into postgres.txt: generate.py "host=/tmp port=5433 user=postgres".

Lines that begin with "> " are statements. What follows up to the next one is the answer: a line for each row, sorted unless the
statement has an ORDER BY, or the error.
"""
import pathlib
import subprocess
import sys

PATH = pathlib.Path(__file__).with_name("postgres.txt")


def answer(conninfo, sql):
    command = ["psql", conninfo, "-XAtq", "-R", "\x1e", "-F", "|", "-P", "null=NULL", "-v", "VERBOSITY=verbose"]
    done = subprocess.run(command + ["-c", sql], capture_output=True, text=True)
    if done.returncode:
        wanted = ("ERROR", "DETAIL", "HINT", "CONTEXT")
        lines = [line for line in done.stderr.split("\n") if line.startswith(wanted)]
        return [line.replace(":  ", ": ", 1) for line in lines]
    if not done.stdout:
        return []
    rows = done.stdout.removesuffix("\n").split("\x1e")
    rows = [row.replace("\n", "\\n") for row in rows]
    return rows if " order by " in sql else sorted(rows)


text = PATH.read_text()
statements = [line[2:] for line in text.split("\n") if line.startswith("> ")]
head = text[: text.index("> ")]
out = [head]
for sql in statements:
    out.append("> " + sql + "\n" + "".join(line + "\n" for line in answer(sys.argv[1], sql)))
PATH.write_text("".join(out))
