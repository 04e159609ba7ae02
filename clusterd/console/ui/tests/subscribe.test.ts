// The browser client of the guide "Live results", behind nginx with its default buffering.
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { freePort, Node } from "./support/environment";
import { launch } from "./support/tab";
import { until } from "./support/until";

const GUIDE = "../../../docs/guides/live-results.md";

function nginxConfig(port: number, node: Node) {
  const folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${kind};`);
  return `daemon off; master_process off; pid nginx.pid; events {}
    http {
      access_log off; ${folders.join(" ")}
      server {
        listen 127.0.0.1:${port};
        root .;
        location /subscribe { proxy_pass http://127.0.0.1:${node.httpPort}; }
      }
    }`;
}

test("the guide's client follows a view through nginx, a restart and a new definition", async (context) => {
  const folder = mkdtempSync(join(tmpdir(), "clusterd-subscribe-"));
  const [node, port] = [new Node(await freePort(), await freePort()), await freePort()];
  const client = /```js\n([^]*?)```/.exec(readFileSync(GUIDE, "utf8"))?.[1] ?? "";
  writeFileSync(join(folder, "index.html"), `<script>${client}</script>`);
  writeFileSync(join(folder, "nginx.conf"), nginxConfig(port, node));
  const browser = await launch();
  const nginx = spawn("nginx", ["-p", folder, "-c", "nginx.conf", "-e", "error.log"], { stdio: "inherit" });
  context.after(async () => {
    await browser.close();
    nginx.kill();
    node.signal("SIGKILL");
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  });
  await node.start(folder, []);
  await node.run(
    "CREATE TABLE t (n int) WITH (RETAIN HISTORY FOR '1 hour')",
    "INSERT INTO t VALUES (1)",
    "CREATE VIEW backlog AS TABLE t",
  );
  const url = `http://127.0.0.1:${port}/`;
  await until("nginx answers", () =>
    fetch(url).then(
      ({ ok }) => ok,
      () => false,
    ),
  );
  const page = await browser.newPage();
  const shows = (rows: string) =>
    until(`the page has ${rows}`, async () => (await page.evaluate("[...rows.keys()].sort().join()")) === rows);
  await page.goto(url);
  await shows('["1"]');

  // A running subscription keeps the old definition.
  await node.run("CREATE OR REPLACE VIEW backlog AS SELECT -n AS n FROM t");
  const refused = page.waitForResponse((response) => response.status() === 502);
  node.signal("SIGKILL");
  await refused;
  await node.start(folder, []);
  await node.run("INSERT INTO t VALUES (2)");
  await shows('["-1"],["-2"]');
});
