import assert from "node:assert/strict";
import { environment, scenario } from "../support/scenario";
import { until } from "../../../../client/tests/support/until";

scenario("a view typed into the editor shows a commit through another node within 1 s", async (tab, context) => {
  await tab.open("sql");
  await tab.run(`CREATE TABLE orders (customer text, amount int);
    INSERT INTO orders VALUES ('ann', 10);
    CREATE MATERIALIZED VIEW revenue AS SELECT customer, sum(amount) AS total FROM orders GROUP BY 1`);
  await tab.open("live");
  await tab.page.getByRole("link", { name: "revenue" }).click();
  await tab.sees("ann 10", "Rows");

  await tab.sees("Nothing has changed yet", "Changes");

  const own = await tab.nodeId();
  const other = environment.node(({ id }) => id !== own);
  await other.run("INSERT INTO orders VALUES ('bob', 7)");
  const ms = await tab.sees("bob 7", tab.page.locator("tr.added"));
  context.diagnostic(`the commit showed after ${ms} ms`);
  assert.ok(ms < 1000);
  await tab.sees("sum of total 17", "Over time");
  await other.run("DELETE FROM orders WHERE customer = 'ann'");
  await tab.sees("ann 10", tab.page.locator("tr.removed"));

  await other.run("DROP MATERIALIZED VIEW revenue");
  await tab.sees(/dropped.*Watching has stopped/);
  await tab.sees("bob 7", "Rows");
});

scenario("live rows have the order of a column that is not shown", async (tab) => {
  await environment.run(
    "CREATE TABLE talks (title text, points int)",
    "INSERT INTO talks VALUES ('a', 1), ('b', 3), ('c', 2)",
  );
  const rows = tab.region("Rows").locator("tbody");
  await tab.open("live");
  await tab.submit("SELECT title FROM talks ORDER BY points DESC");
  await tab.sees(/^ ?b c a$/, rows);
  await environment.run("UPDATE talks SET points = 9 WHERE title = 'a'");
  await tab.sees(/^ ?a b c$/, rows);
  await environment.run("DELETE FROM talks WHERE title = 'b'");
  await tab.sees(/^ ?a − b c$/, rows);
});

scenario("a hidden tab has no connection, and catches up when it is shown", async (tab) => {
  await environment.run("CREATE TABLE visits (n int)", "INSERT INTO visits VALUES (100)");
  await tab.open("live");
  await tab.submit("SELECT sum(n) FROM visits;");
  await tab.sees("100", "Rows");
  await until("the main and the live socket are open", () => tab.sockets.size === 2);
  await tab.setHidden(true);
  await until("the sockets are closed", () => tab.sockets.size === 0);
  await tab.sees("reconnecting", "Rows");
  await environment.run("INSERT INTO visits VALUES (23)");
  await tab.setHidden(false);
  await tab.sees(/^1 row$/, tab.region("Rows").locator("header .muted"));
  await tab.sees(/^ ?123$/, tab.region("Rows").locator("tbody"));

  await tab.submit("SELECT * FROM visits, generate_series(1, 5001)");
  await tab.sees("more than 10,000 rows");

  await tab.submit("SUBSCRIBE visits WITH (SNAPSHOT false)");
  await tab.sees("live", "Net changes");
  await environment.run("DELETE FROM visits WHERE n = 23");
  await tab.sees(/0 added, 1 removed.*−1 23/, "Net changes");
  await tab.submit("DELETE FROM visits");
  await tab.sees("Only a query can be watched");
  await tab.submit("SELECT * FROM visits AS OF now()");
  await tab.sees("cannot have AS OF");
});

scenario("live rows follow the query's ORDER BY", async (tab) => {
  await environment.run(
    "CREATE TABLE scores (who text, n int)",
    "INSERT INTO scores VALUES ('a', 9), ('b', 10), ('c', NULL), ('d', 9)",
  );
  await tab.open("live");
  await tab.submit("SELECT who, n + 1 FROM scores ORDER BY n + 1 DESC NULLS LAST, 1 DESC");
  await tab.sees(/b 11 +d 10 +a 10 +c NULL/, "Rows");
  await tab.submit("SELECT * FROM scores ORDER BY n DESC, md5(who) LIMIT 2");
  await tab.sees(/c NULL +b 10/, "Rows");
});

scenario("the tutorial leads to a view that changes, and cleans up", async (tab) => {
  await tab.open("start");
  await tab.sees('psql "postgresql://clusterd@127.0.0.1:');
  await tab.click("Run", tab.region("1. Make data"));
  await tab.click("Run", tab.region("2. Create a view"));
  await tab.page.getByRole("link", { name: "Watch live" }).click();
  await tab.sees("+1", "Changes");
  await tab.page.getByRole("link", { name: "In the catalog" }).click();
  await tab.sees(/auctions.*house/, "What feeds what");
  await tab.sees("CREATE MATERIALIZED VIEW", "Definition");
  await tab.sees("SELECT", "Privileges");
  await tab.open("start");
  await tab.click("Run", tab.region("4. Clean up"));
  await until(
    "nothing is left",
    async () => (await environment.run("SELECT 1 FROM mz_objects WHERE name IN ('house', 'bids')")).length === 0,
  );
});

scenario("a watched table shows a new column", async (tab) => {
  await environment.run("CREATE TABLE widened AS SELECT 'first'::text AS a");
  await tab.open("live");
  await tab.submit("SELECT * FROM widened");
  await tab.sees("first", "Rows");
  await environment.run("ALTER TABLE widened ADD b text DEFAULT 'second'");
  await tab.sees(/first second/, "Rows");
});
