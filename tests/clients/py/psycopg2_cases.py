"""client: psycopg 2, which puts parameters into the statement's text and opens a transaction by itself."""
import datetime, decimal, io, ipaddress, select, threading, uuid

import psycopg2
from psycopg2 import errors, extensions, extras
from kitlib import case, eq, main, url

def connect(autocommit=False):
    connection = psycopg2.connect(url())
    connection.autocommit = autocommit
    return connection

def rows(cursor, statement, parameters=None):
    cursor.execute(statement, parameters)
    return cursor.fetchall()

def with_table(columns):
    cursor = connect().cursor()
    cursor.execute(f"create temporary table kit_p2 ({columns})")
    cursor.connection.commit()
    return cursor

@case("psycopg2.connect")
def _():
    connection = connect()
    eq((connection.server_version // 10000, connection.encoding), (15, "UTF8"))
    eq(rows(connection.cursor(), "select 1"), [(1,)])
    eq(connection.info.transaction_status, extensions.TRANSACTION_STATUS_INTRANS)

@case("psycopg2.types")
def _():
    extras.register_uuid()
    extras.register_ipaddress()
    values = (True, -7, 2**40, 1.5, float("inf"), decimal.Decimal("10.50"), "it's \\ ü", None, datetime.date(2024, 2, 29), datetime.time(1, 2, 3),
              datetime.datetime(2024, 1, 2, 3, 4, 5, 6), datetime.datetime(2024, 1, 2, tzinfo=datetime.timezone.utc), datetime.timedelta(days=-1, seconds=5),
              uuid.UUID(int=7), [1, None], [["a"], ["b"]])
    cursor = connect().cursor()
    eq(rows(cursor, "select " + ", ".join(["%s"] * len(values)), values), [values])
    eq(bytes(rows(cursor, "select %s", [b"\0\xff"])[0][0]), b"\0\xff")
    eq(rows(cursor, "select %s::inet", [ipaddress.ip_interface("10.1.2.3/8")]), [(ipaddress.ip_interface("10.1.2.3/8"),)])
    eq(rows(cursor, "select %s::jsonb -> 'a', 2 in %s", [extras.Json({"a": [1]}), (1, 2)]), [([1], True)])

@case("psycopg2.batches_and_upserts")
def _():
    cursor = with_table("id serial primary key, name text unique, n int")
    upsert = "insert into kit_p2 (name, n) values %s on conflict (name) do update set n = kit_p2.n + excluded.n returning n"
    extras.execute_values(cursor, upsert, [(f"n{i}", i) for i in range(250)])
    eq(sorted(extras.execute_values(cursor, upsert, [("n5", 1), ("new", 2)], fetch=True)), [(2,), (6,)])
    extras.execute_batch(cursor, "update kit_p2 set n = 0 where name = %s", [("n7",), ("n8",)])
    cursor.executemany("delete from kit_p2 where name = %s", [("n1",), ("n2",), ("none",)])
    eq(cursor.rowcount, 2)
    eq(rows(cursor, "select count(*), count(*) filter (where n = 0) from kit_p2"), [(249, 3)])

@case("psycopg2.errors_and_savepoints")
def _():
    cursor = with_table("id int primary key")
    cursor.execute("insert into kit_p2 values (1); savepoint s")
    try:
        cursor.execute("insert into kit_p2 values (1)")
    except errors.UniqueViolation as error:
        eq((error.diag.constraint_name, error.diag.table_name), ("kit_p2_pkey", "kit_p2"))
    eq(cursor.connection.info.transaction_status, extensions.TRANSACTION_STATUS_INERROR)
    eq(rows(cursor, "rollback to s; select id from kit_p2"), [(1,)])
    cursor.connection.rollback()
    eq(rows(cursor, "select id from kit_p2"), [])

@case("psycopg2.named_cursor")
def _():
    cursor = connect().cursor("kit_named", scrollable=True, cursor_factory=extras.RealDictCursor)
    cursor.itersize = 100
    cursor.execute("select n from generate_series(1, 1000) n order by n")
    cursor.scroll(10)
    cursor.scroll(-5)
    eq([row["n"] for row in cursor], list(range(6, 1001)))

@case("psycopg2.copy")
def _():
    cursor, out = with_table("id int, name text"), io.StringIO()
    cursor.copy_from(io.StringIO("1\ta,b\n2\t\\N\n"), "kit_p2", columns=("id", "name"))
    cursor.copy_expert("copy (select * from kit_p2 order by id) to stdout with csv header", out)
    eq(out.getvalue(), 'id,name\n1,"a,b"\n2,\n')

@case("psycopg2.session_characteristics")
def _():
    connection = connect()
    connection.set_session(isolation_level="serializable", readonly=True, deferrable=True)
    eq(rows(connection.cursor(), "show transaction_read_only"), [("on",)])
    connection.reset()
    eq(rows(connection.cursor(), "show transaction_read_only"), [("off",)])

@case("psycopg2.composite_type")
def _():
    cursor = connect().cursor()
    cursor.execute("create type kit_place as (street text, zip int)")
    extras.register_composite("kit_place", cursor)
    eq(rows(cursor, "select ('Main', 1)::kit_place")[0][0].zip, 1)
    eq(extras.HstoreAdapter.get_oids(cursor.connection), ((), ()))
    cursor.connection.rollback()

@case("psycopg2.listen_notify")
def _():
    listener = connect(autocommit=True)
    listener.cursor().execute("listen kit_p2")
    connect(autocommit=True).cursor().execute("select pg_notify('kit_p2', %s)", ["hello"])
    while not listener.notifies:
        select.select([listener], [], [])
        listener.poll()
    eq(listener.notifies[0].payload, "hello")

@case("psycopg2.cancel")
def _():
    connection, ended = connect(), threading.Event()
    def cancel():
        while not ended.wait(0.2):
            connection.cancel()
    threading.Thread(target=cancel, daemon=True).start()
    try:
        connection.cursor().execute("select pg_sleep(15)")
        raise AssertionError("the statement was not cancelled")
    except errors.QueryCanceled:
        pass
    finally:
        ended.set()

main()
