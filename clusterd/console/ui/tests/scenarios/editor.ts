import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { environment, scenario } from "../support/scenario";
import { until } from "../../../../client/tests/support/until";

scenario("the editor completes, sorts, saves, marks errors and remembers", async (tab) => {
  await environment.run(
    "CREATE TABLE parts (weight int, label text)",
    "INSERT INTO parts VALUES (10, '=1+1'), (9, NULL)",
  );
  await tab.open("sql");
  await tab.run("SELECT * FROM parts ORDER BY weight DESC");
  await tab.click(/^weight/);
  await tab.sees("9 NULL 10 =1+1", "Results");
  const [download] = await Promise.all([tab.page.waitForEvent("download"), tab.click("Save as CSV")]);
  assert.equal(readFileSync(await download.path(), "utf8"), `\uFEFF"weight","label"\r\n9,\r\n10,"'=1+1"\r\n`);

  await tab.run("VALUES (interval '1 day'), ('2 hours')");
  await tab.click(/^column1/);
  await tab.sees("02:00:00 1 day", "Results");

  await tab.run("SELECT '😀😀';\nSELECT wieght FROM parts");
  await tab.sees("does not exist", "Results");
  await tab.sees(/^wieght$/, tab.page.locator(".error-mark"));

  for (const [sql, name] of [
    ["SELECT * FROM par", "parts"],
    ["SELECT * FROM parts WHERE wei", "weight"],
  ] as const) {
    await tab.type(sql);
    await until(`${name} is offered`, async () => {
      if (await tab.page.getByRole("option", { name: new RegExp(`^${name}`) }).count()) return true;
      await tab.page.keyboard.press("Control+Space");
      return false;
    });
  }

  await tab.run("CREATE SECRET key AS 'hunter2'");
  await tab.page.reload();
  await tab.click("SELECT * FROM parts ORDER BY weight DESC");
  await tab.sees("ORDER BY weight", tab.editor);
  assert.doesNotMatch(await tab.page.evaluate(() => JSON.stringify(localStorage) + location.href), /hunter2/);
});

scenario("a dollar-quoted body stays whole, and its notices and the context of its error show", async (tab) => {
  const body = "$f$ BEGIN RAISE NOTICE $$got; %$$, n USING HINT = 'Not zero.'; RETURN 6 / n; END; $f$";
  await tab.open("sql");
  await tab.run(`CREATE FUNCTION share(n int) RETURNS int LANGUAGE plpgsql AS ${body}; SELECT share(2)`);
  await tab.sees(/CREATE FUNCTION.*Got; 2.*Not zero.*1 row/, "Results");
  assert.deepEqual(await tab.editor.locator(".tok-string").allInnerTexts(), [body]);

  await tab.run("DO $$ BEGIN PERFORM share(0); END $$");
  await tab.sees(/Division by zero.*CONTEXT: PL\/pgSQL function share\(integer\) line 1.*PERFORM.*Got; 0/, "Results");
  assert.doesNotMatch(await tab.region("Results").innerText(), /statements before it/);
});

scenario("a transaction outlasts other pages and a hidden tab", async (tab) => {
  await tab.open("sql");
  await tab.run("CREATE TABLE notes (n int); BEGIN; INSERT INTO notes VALUES (1)");
  await tab.open("overview");
  await tab.sees("3 of 3 up");
  await tab.setHidden(true);
  const sent = (type: string) => tab.sent.filter(({ message }) => message.includes(`"type":"${type}"`)).length;
  await until("all watches have stopped", () => sent("stop") === sent("watch"));
  assert.equal(await environment.node().value("SELECT count(*) FROM notes"), "0");
  await tab.setHidden(false);
  await tab.open("sql");
  await tab.click("Commit");
  await tab.finished();
  assert.equal(await environment.node().value("SELECT count(*) FROM notes"), "1");
});

scenario("after a transaction is lost within a script, nothing runs until the user knows", async (tab) => {
  await tab.open("sql");
  await tab.submit("CREATE TABLE debts (n int); BEGIN; INSERT INTO debts VALUES (1); SELECT pg_sleep(60)");
  await tab.sees("INSERT 0 1", "Results");
  assert.match(tab.page.url(), /db=clusterd/);
  environment.disconnect();
  await tab.sees(/Its transaction was rolled back.*only what was committed/);
  await tab.nodeId();
  await tab.submit("INSERT INTO debts VALUES (2)");
  await tab.click("Start a new session");
  await tab.run("TABLE debts");
  await tab.sees("0 rows", "Results");
});

scenario("a statement says which lock it waits for, and Activity cancels it", async (tab) => {
  await environment.run("CREATE TABLE seats (id int PRIMARY KEY, n int)", "INSERT INTO seats VALUES (1, 0)");
  await tab.open("sql");
  const own = await tab.nodeId();
  const holder = await environment.node(({ id }) => id !== own).connect();
  await holder.query("BEGIN; UPDATE seats SET n = 1");
  await tab.submit("UPDATE seats SET n = 2");
  await tab.sees(/Waiting for a lock that session \d+ holds/);
  await tab.open("activity");
  await tab.sees(/SET n = 2.*SET n = 1/, "Lock waits");
  await tab.click(/^Cancel/, tab.region("Running statements").getByRole("row", { name: "SET n = 2" }));
  await tab.open("sql");
  await tab.sees("57014", "Results");
  await holder.end();
  await tab.open("activity", { tab: "Statements" });
  await tab.sees("INSERT INTO seats VALUES ($1, $2)");
  await tab.open("activity", { tab: "Events" });
  await tab.sees("seats");
});

scenario("a costly statement has the view that would serve it", async (tab) => {
  await environment.run("CREATE TABLE visits AS SELECT n % 2 AS page FROM generate_series(1, 100000) n");
  await environment.run("SELECT page, count(*) FROM visits GROUP BY 1");
  await tab.open("activity", { tab: "Statements" });
  await tab.page.locator("tr", { hasText: "FROM visits GROUP BY" }).locator("summary").click();
  await tab.sees("public.visits_by_page");
  await environment.run("DROP TABLE visits");
});

scenario("10 million rows, 100 MB and an endless query each get a sentence", async (tab) => {
  await tab.open("sql");
  await tab.run("SELECT * FROM generate_series(1, 10000000)");
  await tab.sees("only its first 10,000 rows are shown");
  await tab.run("SELECT repeat(repeat('x', 10000), 10000)");
  await tab.sees("Values over 16 kB are cut short");
  await tab.submit("SELECT count(*) FROM generate_series(1, 1000000000000) n WHERE md5(n::text) = ''");
  await tab.sees("still running");
  await tab.click("Cancel");
  await tab.finished();
  await tab.sees("Canceling statement");
  await tab.editor.and(tab.page.locator(":focus")).waitFor();
  await tab.run("SUBSCRIBE (SELECT 1)");
  await tab.sees("Open it in Live");
  await tab.run("SELECT 6 * 7");
  await tab.sees(/^42$/, tab.page.locator("td"));
});

scenario("an address chooses the database and fills the editor, but runs nothing", async (tab) => {
  await environment.run("CREATE DATABASE other");
  const sql = "SELECT 'shared in ' || current_database()";
  for (const [page, idle] of [
    ["live", "This database has none yet"],
    ["sql", "Results appear here"],
  ] as const) {
    await tab.open(page, { sql, db: "other" });
    await tab.sees(idle);
    await tab.sees(sql, tab.editor);
  }
  await tab.click(/^Run/);
  await tab.sees("shared in other");
  assert.equal(tab.sent.filter(({ message }) => message.includes("shared in")).length, 1);
  await tab.page.getByLabel("Database").selectOption("clusterd");
  await until("the other database is connected", () =>
    tab.received.some((message) => message.includes('"database":"clusterd"')),
  );
  await tab.click(/^Run/);
  await tab.sees("shared in clusterd");

  await tab.run("BEGIN");
  await tab.goBack(false);
  await tab.run("SELECT 'still in ' || current_database()");
  await tab.sees(/In a transaction.*still in clusterd/);
  assert.match(tab.page.url(), /db=clusterd/);
  await tab.goBack(true);
  await tab.sees("Its transaction was rolled back");
  await tab.open("catalog");
  await until("the address has the database", () => tab.page.url().endsWith("#/catalog?db=other"));
  await tab.open("sql", { db: "missing" });
  await tab.sees('Database "missing" does not exist');
});
