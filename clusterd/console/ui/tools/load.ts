// npm run load [SQL_PORT]: what 100 open consoles cost a running `clusterd demo`.
//
// A browser opens each page once. Plain sockets then repeat its requests, because 100 browsers would take the cores
// that are measured. Rounds with and without consoles alternate, and the medians count.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import WebSocket from "ws";
import { groupBy, sum } from "../src/lib/values";
import { Node } from "../../../client/tests/support/environment";
import { launch } from "../../../client/tests/support/tab";
import { Tab } from "../tests/support/tab";

const CONSOLES = 100;
const ROUNDS = Number(process.env.ROUNDS ?? 5);
/** The longest interval of a watch. */
const SECONDS = 10;
const SETTLE_MS = 2000;
const VIEW = "ticks_by_digit";
const ERROR = /"type":"(error|closed|failure)"/;
const MIXES: Record<string, string[]> = {
  none: [],
  overview: ["overview"],
  "all pages": ["overview", "sql", "live", "catalog", "inside", "activity", "start"],
};

const gateway = new Node(Number(process.argv[2] ?? 6875), 0);
const hosts = (await gateway.run("SELECT http_addr FROM mz_nodes")).map(([host]) => String(host));
const hostOf = (index: number) => String(hosts[index % hosts.length]);

interface Recording {
  cookie: string;
  requests: Tab["sent"];
}

async function record(pages: string[]): Promise<Recording[]> {
  const browser = await launch();
  const recordings = [];
  for (const page of pages) {
    const tab = new Tab(await browser.newPage(), `http://${hostOf(0)}/`);
    await tab.open(page, { name: VIEW });
    await tab.nodeId();
    await sleep(SETTLE_MS);
    const cookies = await tab.page.context().cookies();
    recordings.push({ cookie: cookies.map(({ name, value }) => `${name}=${value}`).join("; "), requests: tab.sent });
    await tab.page.close();
  }
  await browser.close();
  return recordings;
}

function replay({ cookie, requests }: Recording, index: number): Promise<WebSocket>[] {
  const host = hostOf(index);
  return Array.from(
    groupBy(requests, ({ path }) => path),
    async ([path, sent]) => {
      const socket = new WebSocket(`ws://${host}${path}`, { origin: `http://${host}`, headers: { cookie } });
      socket.on("message", (data: Buffer) => assert.doesNotMatch(data.toString("utf8", 0, 300), ERROR));
      await once(socket, "open");
      for (const { message } of sent) socket.send(message);
      return socket;
    },
  );
}

async function processorSeconds(): Promise<number> {
  const pages = await Promise.all(hosts.map(async (host) => (await fetch(`http://${host}/metrics`)).text()));
  return sum(pages.map((text) => Number(/^clusterd_cpu_seconds_total (.*)/m.exec(text)?.[1])));
}

async function lookupP99Ms(): Promise<number> {
  const cwd = mkdtempSync(join(tmpdir(), "clusterd-load-"));
  writeFileSync(join(cwd, "lookup.sql"), `SELECT * FROM ${VIEW} WHERE digit = 3`);
  const flags = `-n -l -M prepared -f lookup.sql -T ${SECONDS} -h 127.0.0.1 -p ${gateway.sqlPort} -U clusterd clusterd`;
  await promisify(execFile)("pgbench", flags.split(" "), { cwd });
  const logs = readdirSync(cwd).filter((name) => name.startsWith("pgbench_log"));
  const lines = logs.flatMap((name) => readFileSync(join(cwd, name), "utf8").trim().split("\n"));
  rmSync(cwd, { recursive: true });
  const millis = lines.map((line) => Number(line.split(" ")[2]) / 1000);
  return quantile(millis, 0.99);
}

function quantile(values: number[], share: number): number {
  return values.sort((a, b) => a - b)[Math.floor(values.length * share)] ?? NaN;
}

function summary(values: number[]): string {
  const [median, least, most] = [quantile(values, 0.5), Math.min(...values), Math.max(...values)];
  return `${median.toFixed(2)} (${least.toFixed(2)} to ${most.toFixed(2)})`;
}

const mixes: { name: string; recordings: Recording[]; percent: number[]; p99: number[] }[] = [];
for (const [name, pages] of Object.entries(MIXES)) {
  mixes.push({ name, recordings: await record(pages), percent: [], p99: [] });
}
for (let round = 0; round < ROUNDS; round++) {
  for (const { recordings, percent, p99 } of mixes) {
    const consoles = Array.from({ length: CONSOLES }, () => recordings).flat();
    const sockets = await Promise.all(consoles.slice(0, CONSOLES).flatMap(replay));
    await sleep(SETTLE_MS);
    const before = await processorSeconds();
    await sleep(SECONDS * 1000);
    percent.push((((await processorSeconds()) - before) / SECONDS) * 100);
    p99.push(await lookupP99Ms());
    assert.ok(sockets.every((socket) => socket.readyState === WebSocket.OPEN));
    for (const socket of sockets) socket.close();
  }
}
console.log(`| ${CONSOLES} consoles | all nodes, % of a core | p99 of lookups, ms |\n|---|---|---|`);
for (const { name, percent, p99 } of mixes) console.log(`| ${name} | ${summary(percent)} | ${summary(p99)} |`);
