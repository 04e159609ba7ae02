"""client: dbt-postgres: a project with every kind of model, built twice, with a snapshot, tests and documentation.

The file's name must not begin with `dbt_`: dbt imports such modules as its plugins.
"""
import json, os, pathlib, tempfile

os.environ["DO_NOT_TRACK"] = "1"
import psycopg2
from dbt.cli.main import dbtRunner
from kitlib import DB, HOST, PASSWORD, PORT, USER, case, eq, main, url

def incremental(strategy):
    return f"""{{{{ config(materialized='incremental', unique_key='id', incremental_strategy='{strategy}', on_schema_change='sync_all_columns') }}}}
        select * from {{{{ ref('staged') }}}}
        {{% if is_incremental() %}} where changed > (select max(changed) from {{{{ this }}}}) {{% endif %}}"""

FILES = {
    "dbt_project.yml": "{name: kit, profile: kit, models: {+persist_docs: {relation: true, columns: true}}}",
    "profiles.yml": json.dumps({"kit": {"target": "t", "outputs": {"t": {
        "type": "postgres", "host": HOST, "port": PORT, "user": USER, "password": PASSWORD, "dbname": DB, "schema": "kit_dbt", "threads": 4}}}}),
    "seeds/orders.csv": "id,customer,amount,changed\n1,ann,10.5,2024-01-01 10:00:00\n2,bob,7,2024-01-02 10:00:00\n",
    "models/staged.sql": "select * from {{ ref('orders') }}",
    "models/large.sql": "{{ config(materialized='ephemeral') }} select * from {{ ref('staged') }} where amount > 1",
    "models/totals.sql": """{{ config(materialized='table', indexes=[{'columns': ['customer'], 'unique': true}, {'columns': ['total'], 'type': 'hash'}]) }}
        select customer, sum(amount) as total, rank() over (order by sum(amount) desc) as place from {{ ref('large') }} group by 1""",
    "models/best.sql": "select customer from {{ ref('totals') }} where place = 1",
    "models/live.sql": """{{ config(materialized='materialized_view', indexes=[{'columns': ['customer']}]) }}
        select customer, count(*) as n from {{ ref('orders') }} group by 1""",
    "models/replaced.sql": incremental("delete+insert"),
    "models/merged.sql": incremental("merge"),
    "models/agreed.sql": "{{ config(materialized='table', contract={'enforced': true}) }} select id, customer from {{ ref('staged') }}",
    "models/schema.yml": """
models:
- name: totals
  description: What each customer's orders add up to
  columns:
  - {name: customer, description: Who, data_tests: [unique, not_null, {relationships: {to: "ref('orders')", field: customer}}]}
  - {name: place, data_tests: [{accepted_values: {values: [1, 2, 3], quote: false, config: {store_failures: true}}}]}
- name: agreed
  columns:
  - {name: id, data_type: integer, constraints: [{type: primary_key}, {type: check, expression: id > 0}]}
  - {name: customer, data_type: text, constraints: [{type: not_null}]}
unit_tests:
- {name: best_is_first, model: best, given: [{input: "ref('totals')", rows: [{customer: a, place: 1}, {customer: b, place: 2}]}], expect: {rows: [{customer: a}]}}
""",
    "snapshots/history.sql": """{% snapshot history %} {{ config(unique_key='id', strategy='timestamp', updated_at='changed', hard_deletes='invalidate') }}
        select * from {{ ref('orders') }} {% endsnapshot %}""",
}
scratch = tempfile.TemporaryDirectory()
project = pathlib.Path(scratch.name)

def sql(statement):
    connection = psycopg2.connect(url())
    connection.autocommit = True
    cursor = connection.cursor()
    cursor.execute(statement)
    return cursor.fetchall() if cursor.description else None

def dbt(*words):
    done = dbtRunner().invoke(["--quiet", *words, "--project-dir", str(project), "--profiles-dir", str(project)])
    if not done.success:
        failed = [result.message for result in getattr(done.result, "results", []) if result.status in ("error", "fail")]
        raise AssertionError(done.exception or failed)

def drop_schemas():
    sql("drop schema if exists kit_dbt, kit_dbt_dbt_test__audit cascade")

@case("dbt.build")
def _():
    drop_schemas()
    for name, text in FILES.items():
        (project / name).parent.mkdir(exist_ok=True)
        (project / name).write_text(text)
    dbt("build")
    eq(sql("select * from kit_dbt.best"), [("ann",)])

@case("dbt.second_run_with_a_new_column")
def _():
    sql("update kit_dbt.orders set amount = 20, changed = '2024-02-01' where id = 2; delete from kit_dbt.orders where id = 1;"
        "insert into kit_dbt.orders values (3, 'cy', 2, '2024-02-01')")
    (project / "models/staged.sql").write_text("select *, upper(customer) as loud from {{ ref('orders') }}")
    dbt("run")
    eq(sql("select * from kit_dbt.best"), [("bob",)])
    eq(sql("select * from kit_dbt.live order by 1"), [("bob", 1), ("cy", 1)])
    for model in ["replaced", "merged"]:
        eq(sql(f"select id, amount, loud from kit_dbt.{model} order by 1"), [(1, 10.5, None), (2, 20, "BOB"), (3, 2, "CY")])

@case("dbt.second_snapshot")
def _():
    dbt("snapshot")
    eq(sql("select id, amount, dbt_valid_to is null from kit_dbt.history order by 1, 2"), [(1, 10.5, False), (2, 7, False), (2, 20, True), (3, 2, True)])

@case("dbt.docs_generate")
def _():
    dbt("docs", "generate")
    totals = json.loads((project / "target/catalog.json").read_text())["nodes"]["model.kit.totals"]
    eq(totals["metadata"]["comment"], "What each customer's orders add up to")
    eq([(column["type"], column["comment"]) for column in totals["columns"].values()], [("text", "Who"), ("double precision", None), ("bigint", None)])

@case("dbt.full_refresh")
def _():
    dbt("build", "--full-refresh")
    eq(sql("select id, loud from kit_dbt.merged order by 1"), [(1, "ANN"), (2, "BOB")])
    drop_schemas()

main()
