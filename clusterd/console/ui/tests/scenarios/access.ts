import assert from "node:assert/strict";
import { environment, scenario } from "../support/scenario";

const PASSWORD = "correct horse";

scenario("a role sees nothing that SQL would refuse it, and signs in again when its session ends", async (tab) => {
  // The first password ends trust; the second rule gives it back to the other scenarios.
  await environment.run(
    "CREATE ROLE guest LOGIN",
    "CREATE AUTHENTICATION RULE 1 FOR ROLE guest METHOD PASSWORD",
    "CREATE AUTHENTICATION RULE 2 FROM '127.0.0.1' METHOD TRUST",
    `ALTER ROLE guest PASSWORD '${PASSWORD}'`,
    "CREATE TABLE salaries (who text)",
    "CREATE MATERIALIZED VIEW payroll AS SELECT DISTINCT who FROM salaries",
  );
  const administrator = await environment.node().connect();
  await administrator.query("INSERT INTO salaries VALUES ('classified')");
  await tab.open("sql");
  await tab.run("SELECT who AS classified FROM payroll");
  await tab.click("Sign out");
  await tab.signIn("guest", "wrong");
  await tab.sees("Password authentication failed");
  tab.received.length = 0;
  await tab.signIn("guest", PASSWORD);
  await tab.sees("Results appear here");
  assert.doesNotMatch(await tab.page.content(), /classified/);

  for (const page of ["live", "catalog"]) {
    await tab.open(page, { name: "payroll" });
    await tab.sees("Permission denied");
  }
  await tab.sees(/Status current/i);
  await tab.open("inside", { name: "payroll" });
  await tab.sees("your role may not see them");
  await tab.open("activity");
  await tab.sees("<insufficient privilege>", "Sessions");
  await tab.open("activity", { tab: "Statements" });
  await tab.sees("<insufficient privilege>", "Statements by fingerprint");
  await tab.open("overview");
  await tab.sees("3 of 3 up");
  await tab.click("Check views for errors");
  await tab.sees("Checked 0 of 0", "Problems");
  await tab.open("sql");
  await tab.run("SELECT * FROM salaries");
  await tab.sees("Permission denied");
  assert.doesNotMatch(tab.received.join(), /classified/);
  await administrator.end();

  // A browser discards an expired cookie.
  await tab.setHidden(true);
  await tab.page.context().clearCookies();
  await tab.setHidden(false);
  await tab.sees("Your session has ended");
  await tab.signIn("guest", PASSWORD);
  await tab.sees("SELECT * FROM salaries", tab.editor);

  await environment.run("ALTER ROLE guest PASSWORD 'changed'");
  await tab.sees("Your session has ended");

  await environment.run("CREATE DATABASE annex");
  await tab.page.getByLabel("Database").fill("annex");
  await tab.signIn("guest", "changed");
  await tab.nodeId();
  await tab.page.goto(environment.url);
  await tab.page.waitForURL(/db=annex/);
});
