"""Sessions through the balancer, and the errors that a killed node may cause in them."""

from typing import Any

import psycopg

# A lost connection has no SQLSTATE. The others are those of docs/concepts/availability.md.
OUTAGE_SQLSTATES = {None, "08007", "57P01", "57P03"}


def connect(url: str = "") -> psycopg.Connection[tuple[Any, ...]]:
    return psycopg.connect(url, autocommit=True, connect_timeout=10)


def query(statement: str, *parameters: object) -> list[tuple[Any, ...]]:
    with connect() as connection:
        cursor = connection.execute(statement, parameters or None)
        return cursor.fetchall() if cursor.description else []


def is_outage(error: BaseException | None) -> bool:
    return isinstance(error, psycopg.OperationalError) and error.sqlstate in OUTAGE_SQLSTATES
