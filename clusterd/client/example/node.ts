import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { HOST, type Origins } from "./config";

const READY_MS_MAX = 60_000;

/** Starts a node in a temporary folder. The node and this process end together. */
export async function startNode({ database, site }: Origins, sqlPort: number, password: string) {
  const folder = mkdtempSync(join(tmpdir(), "clusterd-board-"));
  writeFileSync(join(folder, "password"), password, { mode: 0o600 });
  const flags = [
    `--data-dir=${join(folder, "data")}`,
    // Without a password, a node on loopback would accept anyone as the superuser.
    `--password-file=${join(folder, "password")}`,
    `--sql-addr=${HOST}:${sqlPort}`,
    `--mesh-addr=${HOST}:0`,
    `--http-addr=${new URL(database).host}`,
    `--http-origins=${site}`,
    "--socket-dir=none",
  ];
  const node = spawn(binary(), flags, { stdio: ["ignore", "ignore", "pipe"] });
  let log = "";
  node.stderr.on("data", (text) => (log = (log + String(text)).slice(-4000)));
  node.on("error", ({ message }) => exit(`Build clusterd first, or set CLUSTERD to its path: ${message}`));
  node.on("close", () => exit(`clusterd has ended:\n${log}`));
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit());
  process.on("exit", () => {
    node.kill("SIGKILL");
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  });

  const deadlineMs = Date.now() + READY_MS_MAX;
  while (!(await fetch(`${database}/readyz`).catch(() => undefined))?.ok) {
    if (Date.now() > deadlineMs) exit(`clusterd does not get ready:\n${log}`);
    await setTimeout(100);
  }
}

/** The one that CLUSTERD names, else the newest build of this checkout, else the one on the PATH. */
function binary(): string {
  const [newest] = ["quick", "release", "debug"]
    .map((profile) => join(import.meta.dirname, "../../../target", profile, "clusterd"))
    .filter((path) => existsSync(path))
    .sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs);
  return process.env.CLUSTERD ?? newest ?? "clusterd";
}

function exit(message: string): never {
  console.error(message);
  process.exit(1);
}
