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

scenario("the catalog shows routines, triggers and privileges on columns", async (tab) => {
  await environment.run(
    "CREATE SCHEMA shop",
    "CREATE FUNCTION shop.plus(a int, b int DEFAULT 1) RETURNS int SECURITY DEFINER RETURN a + b",
    "CREATE FUNCTION shop.plus(a text) RETURNS text RETURN a || '+'",
    "COMMENT ON FUNCTION shop.plus(int, int) IS 'Adds up.'",
    "CREATE PROCEDURE shop.rest() LANGUAGE plpgsql AS $$ BEGIN NULL; END $$",
    "CREATE AGGREGATE shop.total(int) (SFUNC = shop.plus, STYPE = int, FINALFUNC = abs, INITCOND = '0')",
    "CREATE FUNCTION shop.keep() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$",
    'CREATE TABLE shop.stock (id int, "Price" int)',
    "CREATE VIEW shop.shelf AS TABLE shop.stock",
    "CREATE TRIGGER kept BEFORE INSERT ON shop.stock FOR EACH ROW EXECUTE FUNCTION shop.keep()",
    "CREATE TRIGGER diverted INSTEAD OF INSERT ON shop.shelf FOR EACH ROW EXECUTE FUNCTION shop.keep()",
    "ALTER TABLE shop.stock DISABLE TRIGGER kept",
    "CREATE ROLE clerk",
    'GRANT INSERT, SELECT (id, "Price"), UPDATE ("Price") ON shop.stock TO clerk',
    "GRANT SELECT (id) ON shop.stock TO PUBLIC",
  );
  async function follow(name: string) {
    await tab.open("catalog", { search: "shop." });
    await tab.region("Objects").getByRole("link", { name, exact: true }).click();
  }
  await follow("plus(integer, integer)");
  await tab.sees(/Adds up.*Result integer Language sql Security SECURITY DEFINER Schema shop Owner clusterd/);
  await tab.sees("plus(a integer, b integer DEFAULT 1)", "Signature");
  await follow("plus(text)");
  await tab.sees("Type function Result text Language sql Schema shop");
  await follow("rest()");
  await tab.sees(/Type procedure Language plpgsql.*BEGIN NULL; END/);

  await follow("total(integer)");
  await tab.sees(/SFUNC = shop.plus, STYPE = integer, FINALFUNC = \S*abs, INITCOND = '0'/, "Definition");
  const definition = await tab.region("Definition").locator("pre").innerText();
  await environment.run("DROP AGGREGATE shop.total(int)");
  await tab.sees("no object of this name");
  await environment.run(definition);
  await tab.sees("Type aggregate Result integer");

  await follow("shelf");
  await tab.sees("diverted enabled shop.keep() CREATE TRIGGER diverted INSTEAD OF INSERT", "Triggers");
  await follow("stock");
  await tab.sees('clerk INSERT, SELECT (id, "Price"), UPDATE ("Price")', "Privileges");
  await tab.sees("PUBLIC SELECT (id)", "Privileges");
  await tab.sees("kept disabled", "Triggers");
  await tab.region("Triggers").getByRole("link", { name: "shop.keep()" }).click();
  await tab.sees("RETURN NEW;", "Definition");
});

scenario("the catalog shows policies, and whether they apply", async (tab) => {
  await environment.run(
    "CREATE ROLE author",
    "CREATE TABLE drafts (owner text, words int)",
    "CREATE POLICY own ON drafts USING (owner = current_user)",
    "CREATE POLICY short ON drafts AS RESTRICTIVE FOR INSERT TO author WITH CHECK (words < 100)",
  );
  await tab.open("catalog", { name: "drafts" });
  await tab.sees(/own permissive ALL public \(?owner = current_user/i, "Policies");
  await tab.sees(/short restrictive INSERT author \(?words < 100/, "Policies");
  await tab.sees("row-level security disabled", "Policies");
  await environment.run(
    "ALTER TABLE drafts ENABLE ROW LEVEL SECURITY",
    "CREATE MATERIALIZED VIEW lengths AS SELECT owner, sum(words) FROM drafts GROUP BY owner",
    "ALTER TABLE drafts FORCE ROW LEVEL SECURITY",
  );
  await tab.sees("row-level security forced", "Policies");

  await tab.open("catalog", { name: "lengths" });
  await tab.sees(/row-level security enabled.*There is no policy/, "Policies");
  await environment.run("CREATE POLICY mine ON lengths FOR SELECT USING (owner = current_user)");
  await tab.sees("mine permissive SELECT public", "Policies");
  await environment.run("DROP TABLE drafts CASCADE");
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
    `CREATE FUNCTION ${name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'body ${markup}'; END $$`,
    `CREATE TRIGGER ${name} BEFORE DELETE ON ${name} EXECUTE FUNCTION ${name}()`,
    `CREATE POLICY ${name} ON ${name} USING (${name} <> 'policy ${markup}')`,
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
  await seesAsText(`policy ${markup}`, "Policies");
  await seesAsText(markup, "Triggers");
  await tab.region("Triggers").getByRole("link").click();
  await seesAsText(`body ${markup}`, "Definition");
  await tab.open("sql");
  await tab.run(`DELETE FROM ${name}`);
  await seesAsText(`CONTEXT: PL/pgSQL function ${name}()`, "Results");
  await tab.open("catalog", { name: view });
  await seesAsText(`value ${markup}`);
  await seesAsText("built from its tables", "State");
  await tab.open("inside", { name: view });
  await seesAsText("<img src=x", "Operators");
});
