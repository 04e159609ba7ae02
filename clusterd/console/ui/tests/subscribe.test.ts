// The browser clients of the guide "Live results", behind nginx with its default buffering.
import { build } from "esbuild";
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { freePort, Node } from "../../../client/tests/support/environment";
import { startNginx } from "../../../client/tests/support/nginx";
import { launch } from "../../../client/tests/support/tab";
import { until } from "../../../client/tests/support/until";

const GUIDE = "../../../docs/guides/live-results.md";

async function bundle(contents: string) {
  const stdin = { contents, resolveDir: "." };
  const { outputFiles } = await build({ stdin, bundle: true, format: "esm", write: false });
  return outputFiles[0]?.text ?? "";
}

test("the guide's clients follow a view through nginx, a restart and a new definition", async (context) => {
  const blocks = Array.from(readFileSync(GUIDE, "utf8").matchAll(/```js\n([^]*?)```/g), ([, code]) => code);
  const [live, events, ...others] = blocks;
  assert.ok(live && events && others.length === 0);
  const folder = mkdtempSync(join(tmpdir(), "clusterd-subscribe-"));
  const node = new Node(await freePort(), await freePort());
  const browser = await launch();
  const nginx = await startNginx(folder, [node]);
  context.after(async () => {
    await browser.close();
    nginx.stop();
    node.signal("SIGKILL");
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  });
  await node.start(folder, []);
  await node.run(
    "CREATE TABLE t (team text, open int) WITH (RETAIN HISTORY FOR '1 hour')",
    "INSERT INTO t VALUES ('db', 1)",
    "CREATE VIEW backlog AS TABLE t",
    "CREATE ROLE dashboard LOGIN",
    "GRANT SELECT ON backlog TO dashboard",
  );
  const token = await node.value("CREATE ACCESS TOKEN web FOR ROLE dashboard VALID FOR '1 day'");
  const module = await bundle(`const token = ${JSON.stringify(token)};\n${live}`);
  writeFileSync(join(folder, "index.html"), `<script>${events}</script><script type="module">${module}</script>`);
  const page = await browser.newPage();
  async function shows(text: string, rows: string) {
    await until(`the page shows ${text}`, async () => (await page.innerText("body")) === text);
    await until(`the page has ${rows}`, async () => (await page.evaluate("[...rows.keys()].sort().join()")) === rows);
  }
  await page.goto(nginx.url);
  await shows("db: 1", '["db","1"]');

  // A running SUBSCRIBE keeps the old definition.
  await node.run("CREATE OR REPLACE VIEW backlog AS SELECT team, 10 * open AS open FROM t");
  const refused = page.waitForResponse((response) => response.status() === 502);
  node.signal("SIGKILL");
  await refused;
  await node.start(folder, []);
  await node.run("INSERT INTO t VALUES ('web', 2)");
  await shows("web: 20, db: 10", '["db","10"],["web","20"]');
});
