import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { Environment } from "./support/environment";

const COMMAND_MS_MAX = 120_000;

const plainProgram = (url: string) => `
  import { connect } from "@clusterd/client";
  const client = connect({ url: "${url}" });
  const sum = client.subscribe<{ sum: string }>("select $1::int + 2 as sum", [40]);
  await client.sync();
  // @ts-expect-error: rows have the type that was named.
  sum.result.rows[0].other;
  console.log(sum.result.rows[0].sum);
  client.close();`;

const reactProgram = (url: string) => `
  import { connect } from "@clusterd/client";
  import { useLive } from "@clusterd/client/react";
  // @ts-expect-error: React is not installed yet.
  const [{ createElement }, { renderToString }] = [await import("react"), await import("react-dom/server")];
  const client = connect({ url: "${url}" });
  console.log(renderToString(createElement(() => useLive(client, "select 1").status)));
  client.close();`;

test("the packed client installs alone, has types, and works outside the checkout", async (context) => {
  const environment = new Environment();
  context.after(() => environment.stop());
  await environment.start(1);
  const folder = join(environment.folder, "application");
  const run = async (command: string, args: string[], cwd = folder) =>
    (await promisify(execFile)(command, args, { cwd, timeout: COMMAND_MS_MAX })).stdout.trim();
  const node = (...args: string[]) => run(process.execPath, args);
  mkdirSync(folder);
  writeFileSync(join(folder, "package.json"), '{"type": "module"}');
  writeFileSync(join(folder, "plain.ts"), plainProgram(`${environment.url}live`));
  writeFileSync(join(folder, "hook.ts"), reactProgram(`${environment.url}live`));

  rmSync("dist", { recursive: true, force: true });
  const archive = await run("npm", ["pack", "--silent", "--pack-destination", folder], ".");
  const version = /^version = "(.*)"/m.exec(readFileSync("../../Cargo.toml", "utf8"))?.[1];
  assert.equal(archive, `clusterd-client-${String(version)}.tgz`, "the client has the version of the server");
  await run("npm", ["install", "--offline", "--no-audit", "--no-update-notifier", `./${archive}`]);
  assert.deepEqual(readdirSync(join(folder, "node_modules")), [".package-lock.json", "@clusterd"]);

  const flags = ["--strict", "--skipDefaultLibCheck", "--module", "nodenext"];
  await node(resolve("node_modules/typescript/bin/tsc"), ...flags, "plain.ts", "hook.ts");
  assert.equal(await node("plain.js"), "42");
  for (const name of ["react", "react-dom"])
    symlinkSync(resolve("node_modules", name), join(folder, "node_modules", name));
  assert.equal(await node("hook.js"), "loading");
});
