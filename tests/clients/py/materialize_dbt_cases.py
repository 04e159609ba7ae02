"""client: dbt-materialize: a project with a seed, views, indexes and tests, built twice.

The file's name must not begin with `dbt_`: dbt imports such modules as its plugins.
Nothing here runs `dbt --version`, which asks PyPI for updates.
"""

import json
import os
import pathlib
import re
import shlex
import shutil
import tempfile
from contextlib import closing

import psycopg2
from dbt.cli.main import dbtRunner
from kitlib import DB, HOST, PASSWORD, PORT, USER, case, eq, main, url

OUTPUT = {"type": "materialize", "host": HOST, "port": PORT, "user": USER, "password": PASSWORD, "dbname": DB, "schema": "kit_mz", "cluster": "quickstart", "threads": 4}
FILES = {
    "dbt_project.yml": "{name: kit, profile: kit, flags: {send_anonymous_usage_stats: false}, models: {+persist_docs: {relation: true, columns: true}}}",
    "profiles.yml": json.dumps({"kit": {"target": "t", "outputs": {"t": OUTPUT}}}),
    "seeds/orders.csv": "id,customer,amount\n1,ann,10\n2,bob,7\n3,ann,4\n",
    "models/staged.sql": "{{ config(indexes=[{'default': true}]) }} select * from {{ ref('orders') }}",
    "models/totals.sql": """{{ config(materialized='materialized_view', retain_history='1hr', indexes=[{'columns': ['customer']}]) }}
        select customer, sum(amount) as total from {{ ref('staged') }} group by 1""",
    "models/best.sql": "{{ config(materialized='table') }} select customer from {{ ref('totals') }} order by total desc limit 1",
    "models/schema.yml": """
models:
- name: totals
  description: Sums of orders
  columns:
  - {name: customer, description: Who, data_tests: [unique, not_null, {accepted_values: {name: known, values: [ann, bob], config: {store_failures: true}}}]}
unit_tests:
- {name: best_has_most, model: best, given: [{input: "ref('totals')", rows: [{customer: a, total: 1}, {customer: b, total: 2}]}], expect: {rows: [{customer: b}]}}
""",
}
os.environ["DO_NOT_TRACK"] = "1"
scratch = tempfile.TemporaryDirectory()
project = pathlib.Path(scratch.name)


def sql(statement: str) -> object:
    with closing(psycopg2.connect(url())) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement)
        return cursor.fetchall() if cursor.description else None


def dbt(*words: str) -> None:
    done = dbtRunner().invoke(["--quiet", "--no-version-check", *words, "--project-dir", str(project), "--profiles-dir", str(project)])
    if not done.success:
        failed = [result.message for result in getattr(done.result, "results", []) if result.status in ("error", "fail")]
        raise AssertionError(done.exception or failed)


def drop_schemas() -> None:
    sql("drop schema if exists kit_mz, kit_mz_dbt_test__audit cascade")


@case("dbt-materialize.debug")
def debug() -> None:
    drop_schemas()
    for name, text in FILES.items():
        (project / name).parent.mkdir(exist_ok=True)
        (project / name).write_text(text)
    dbt("debug")


@case("dbt-materialize.seed")
def seed() -> None:
    dbt("seed")
    eq(sql("select count(*) from kit_mz.orders"), [(3,)])


@case("dbt-materialize.run")
def run() -> None:
    dbt("run")
    eq(sql("select * from kit_mz.best"), [("ann",)])


@case("dbt-materialize.test")
def test() -> None:
    dbt("test")
    # Stored failures are a materialized view.
    sql("insert into kit_mz.orders values (4, 'cy', 20)")
    eq(sql("select * from kit_mz_dbt_test__audit.known"), [("cy", 1)])


@case("dbt-materialize.second_build")
def second_build() -> None:
    dbt("build")
    eq(sql("select * from kit_mz.totals order by 1"), [("ann", 14), ("bob", 7)])


@case("dbt-materialize.docs_generate")
def docs_generate() -> None:
    dbt("docs", "generate")
    totals = json.loads((project / "target/catalog.json").read_text())["nodes"]["model.kit.totals"]
    eq(totals["metadata"]["comment"], "Sums of orders")
    eq([(column["type"], column["comment"]) for column in totals["columns"].values()], [("text", "Who"), ("bigint", None)])
    drop_schemas()


@case("dbt-materialize.blue_green")
def blue_green() -> None:
    """Follows docs/guides/dbt.md, as a role without superuser."""
    guide = (pathlib.Path(__file__).parents[3] / "docs/guides/dbt.md").read_text()
    blocks = re.findall(r"```(\S+) ?(\S*)\n(.*?)```", guide, re.DOTALL)
    for folder in ("models", "seeds"):
        shutil.rmtree(project / folder)
    totals = []
    for language, name, text in blocks:
        if name:
            (project / name).parent.mkdir(exist_ok=True)
            (project / name).write_text(text.replace("127.0.0.1", HOST).replace("6875", str(PORT)).replace("dbname: clusterd", f"dbname: {DB}"))
        elif language == "sql":
            sql(text.replace("database clusterd", f"database {DB}"))
        else:
            for line in text.splitlines():
                dbt(*shlex.split(line, comments=True)[1:])
                totals.append(sql("set role shop_reader; select total from reports.revenue"))
    eq(totals, 4 * [[(30,)]] + 2 * [[(10,)]])
    eq(sql("select name from mz_clusters where name like 'reports%'"), [("reports",)])
    sql("drop schema reports cascade; drop cluster reports; drop table sales; revoke createcluster on system from shop_dbt")
    sql("drop owned by shop_dbt, shop_reader; drop role shop_dbt, shop_reader")


main()
