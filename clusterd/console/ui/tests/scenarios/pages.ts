import assert from "node:assert/strict";
import { identifier } from "../../src/lib/sql";
import { environment, scenario } from "../support/scenario";
import { until } from "../../../../client/tests/support/until";

scenario("each page opens by keyboard, fits 360 pixels, and shows SQL that runs", async (tab) => {
  await tab.page.setViewportSize({ width: 360, height: 740 });
  await tab.open("overview");
  await tab.sees(/quickstart node \d 1 r1 on node/, "CLUSTERs");
  await tab.sees(/\d ms/, "Round trips");
  await tab.sees(/apply thread is [\d.]+ % busy.* quickstart /, "Writes");
  await tab.sees(/node 3 [\d.,]+ [MG]B/, "Memory");
  await tab.click("Dark theme");
  await tab.page.locator("html[data-theme=dark]").waitFor();
  for (const name of ["Overview", "SQL", "Live", "Catalog", "Inside a view", "Activity", "Start"]) {
    await tab.page.getByLabel("Pages").getByRole("link", { name }).press("Enter");
    await until(
      `${name} has loaded`,
      async () =>
        (await tab.page.title()).startsWith(name) && (await tab.page.locator("[aria-busy=true]").count()) === 0,
    );
    await tab.page.getByRole("button", { name: "Show SQL" }).press("Enter");
    const script = await tab.region("The SQL that gives the same facts").locator("pre").innerText();
    const statements = script.split("\n\n");
    // Two of them belong to the frame around every page.
    assert.ok(statements.length > 2, name);
    await environment.run(...statements);
    assert.deepEqual(await tab.page.getByRole("alert").allInnerTexts(), []);
    assert.ok(await tab.page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), name);
  }
});

scenario("the expensive operator of a view under load is marked", async (tab) => {
  await environment.run(
    "CREATE CLUSTER busy (WORKERS 2)",
    "CREATE TABLE points (k int, v int)",
    `CREATE MATERIALIZED VIEW pairs IN CLUSTER busy AS
      SELECT count(*) FROM points a JOIN points b USING (k) WHERE md5((a.v + b.v)::text) LIKE '000%'`,
  );
  await tab.open("inside", { name: "pairs" });
  await tab.sees("Join", "Operators");
  for (let batch = 0; batch < 5; batch++) {
    await environment.run(`INSERT INTO points SELECT 1, ${batch} + 5 * g FROM generate_series(1, 50) g`);
  }
  // All rows have one key, so one of the two workers does the work.
  await tab.sees(/expensive: time.* (1\.[5-9]|2\.0)×/, tab.page.locator("tr.expensive", { hasText: "Join" }));
  await environment.run("DROP CLUSTER busy CASCADE");
});

scenario("markup in names, values, comments and errors stays text", async (tab) => {
  const markup = '<img src=x onerror="alert(1)" id=planted>';
  const [name, view] = [identifier(markup), `${markup}2`];
  await environment.run(
    `CREATE TABLE ${name} (${name} text)`,
    `INSERT INTO ${name} VALUES ('value ${markup}')`,
    `COMMENT ON TABLE ${name} IS 'about ${markup}'`,
    `COMMENT ON COLUMN ${name}.${name} IS 'column ${markup}'`,
    `CREATE MATERIALIZED VIEW ${identifier(view)} AS SELECT ${name}::int FROM ${name}`,
  );
  async function seesAsText(text: string, region?: string) {
    await tab.sees(text, region);
    assert.equal(await tab.page.locator("#planted").count(), 0);
  }
  await tab.open("sql");
  await tab.run(`SELECT * FROM ${name}; SELECT 'error ${markup}'::int`);
  await seesAsText(`value ${markup}`, "Results");
  await seesAsText(`error ${markup}`, "Results");
  await tab.open("activity");
  await seesAsText(markup, "Sessions");
  await tab.open("activity", { tab: "Events" });
  await seesAsText("<img src=x", "Recent events");
  await tab.open("live", { name: markup });
  await seesAsText(`value ${markup}`, "Rows");
  await tab.open("catalog", { search: "<img" });
  await seesAsText(view, "Objects");
  await tab.open("catalog", { name: markup });
  await seesAsText(`about ${markup}`);
  await seesAsText(`column ${markup}`, "Columns");
  await seesAsText("<img src=x", "What feeds what");
  await tab.open("catalog", { name: view });
  await seesAsText(`value ${markup}`);
  await seesAsText("built from its tables", "State");
  await tab.open("inside", { name: view });
  await seesAsText("<img src=x", "Operators");
});
