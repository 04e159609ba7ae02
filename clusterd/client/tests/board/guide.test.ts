// What the guide "A team board" shows and tells its reader to do.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { BoardTab } from "../support/board-tab";
import { BINARY, Node } from "../support/environment";
import { codeOfGuide } from "../support/guide";
import { launch } from "../support/tab";
import { until } from "../support/until";

const [removal = "", ...excerpts] = codeOfGuide("sql|ts");

test("the guide's code is the example's", () => {
  const files = ["schema.sql", "api.sql", "page/main.tsx", "page/board.tsx", "page/mutations.ts"];
  const source = files.map((file) => readFileSync(`example/${file}`, "utf8")).join("");
  assert.ok(excerpts.length > 0);
  for (const line of excerpts.join("").split("\n")) assert.ok(source.includes(line), line);
});

test("one command starts the example, and Ctrl-C stops it", async (context) => {
  const origins = { site: "http://127.0.0.1:7390", issuer: "http://127.0.0.1:7391", database: "http://127.0.0.1:7392" };
  const node = new Node(7393, 7392);
  const env = { ...process.env, CLUSTERD: BINARY };
  const example = spawn("npm", ["run", "example", "7390"], {
    env,
    detached: true,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const closed = once(example, "close");
  let printed = "";
  example.stdout.on("data", (text) => (printed += String(text)));
  try {
    await until("the example has started", () => printed.includes("Ctrl-C"));
    const browser = await launch();
    context.after(() => browser.close());
    const bob = await BoardTab.signIn(browser, origins, "bob");
    await bob.click("Web");
    await bob.sees("Add a dark theme");

    node.password = "wrong";
    await assert.rejects(node.run(removal), { code: "28P01" });
    node.password = /clusterd:(\w+)@/.exec(printed)?.[1];
    await node.run(removal);
    await bob.sees(/^Data$/, bob.page.locator("nav"));
    await bob.sees("Forecast the returns");

    await bob.page.getByRole("link", { name: "Switch user" }).click();
    await bob.click("ann");
    await bob.card("Add a dark theme").waitFor();
    assert.deepEqual(bob.faults, []);
  } finally {
    // A terminal signals the whole process group.
    if (example.pid && example.exitCode === null) process.kill(-example.pid, "SIGINT");
    await closed;
  }
  for (const origin of Object.values(origins)) await assert.rejects(fetch(origin));
});
