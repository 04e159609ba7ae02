import { environment, scenario } from "../support/scenario";
import { until } from "../../../../client/tests/support/until";

const anyLag = async (condition: string) =>
  (await environment.run(`SELECT 1 FROM mz_internal.mz_object_lag WHERE lag_seconds ${condition}`)).length > 0;

scenario("the overview and the editor name views that fail or are behind", async (tab, context) => {
  context.after(() => environment.run("DROP CLUSTER slow CASCADE"));
  await tab.open("overview");
  await tab.sees("nothing in your databases has stopped", "Problems");
  await environment.run(
    "CREATE TABLE divisors (v int)",
    "CREATE MATERIALIZED VIEW ratios AS SELECT 10 / v FROM divisors",
    "TABLE ratios",
    "INSERT INTO divisors VALUES (0)",
  );
  await until("the view is built", async () => !(await anyLag("IS NULL")));
  await tab.click("Check views for errors");
  await tab.sees(/ratios could not be read: division by zero.*Checked (\d+) of \1/, "Problems");
  await tab.open("sql");
  await environment.run(
    "CREATE CLUSTER slow (WORKERS 1, REPLICATION FACTOR 1)",
    "CREATE TABLE bounds (k int)",
    `CREATE MATERIALIZED VIEW hashes IN CLUSTER slow AS
      SELECT count(*) FROM bounds, generate_series(1, k) n WHERE md5(n::text) < '0001'`,
    "TABLE hashes",
    "INSERT INTO bounds VALUES (2000000000)",
  );
  await tab.submit("TABLE hashes");
  await tab.sees(/Waiting for materialized view hashes, which is .*behind/);
  await tab.click("Cancel");
  await until("the view is behind", () => anyLag(">= 2"));
  await tab.open("overview");
  await tab.sees(/view hashes is \d+ s behind: it/, "Problems");
});

scenario("a view that was stopped for its memory is a problem, and its page has the error", async (tab, context) => {
  context.after(() => environment.run("DROP CLUSTER small CASCADE"));
  await environment.run(
    "CREATE CLUSTER small (MEMORY LIMIT '1MB', REPLICATION FACTOR 1)",
    "CREATE TABLE seeds (n int)",
    "CREATE MATERIALIZED VIEW bulky IN CLUSTER small AS SELECT repeat(n::text, 10000) FROM seeds",
    "TABLE bulky",
    "INSERT INTO seeds SELECT generate_series(1, 200)",
  );
  await until("the view is stopped", () => anyLag("IS NULL"));
  await tab.open("overview");
  await tab.sees("view bulky reports no progress", "Problems");
  await tab.region("Problems").locator(".callout", { hasText: "bulky reports" }).getByRole("link").click();
  await tab.sees("Out of memory");
  await tab.open("inside", { name: "bulky" });
  await tab.sees(/Inside this.*Out of memory/);

  await environment.run("CREATE DATABASE healthy");
  await tab.open("overview", { db: "healthy" });
  await tab.sees("In database clusterd, 1 object is stopped", "Problems");
  await tab.region("Problems").locator(".callout", { hasText: "is stopped" }).getByRole("link").click();
  await tab.sees("view bulky reports no progress", "Problems");
});

scenario("a view over a stopped source is not current", async (tab, context) => {
  context.after(() => environment.run("DROP CLUSTER idle CASCADE"));
  // Its replica needs more nodes than there are.
  await environment.run(
    "CREATE CLUSTER idle (PROCESSES 4, REPLICATION FACTOR 1)",
    "CREATE SOURCE ticks IN CLUSTER idle FROM LOAD GENERATOR COUNTER",
    "CREATE VIEW all_ticks AS TABLE ticks",
    "CREATE MATERIALIZED VIEW tick_count AS SELECT count(*) FROM all_ticks",
  );
  await tab.open("catalog", { name: "tick_count" });
  await tab.sees("A source that feeds it has stopped");
});
