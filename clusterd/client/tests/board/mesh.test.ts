// Two pages of the example, through the guide's nginx in front of three nodes. The tests build on each other.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";
import type { CallAnswer } from "../../src/protocol";
import type { BoardTab } from "../support/board-tab";
import { Deployment } from "../support/deployment";
import { BINARY } from "../support/environment";
import { jwt, jwtRule } from "../support/jwt";
import { until } from "../support/until";

const TOKEN_BYTES_MAX = 32 * 1024;
const CHANGES = 20;
const LATENCY_MS_MAX = 200;

const deployment = new Deployment();
const { environment } = deployment;
let ann: BoardTab;
let bob: BoardTab;
let killedId: number | undefined;

const survivor = () => environment.node(({ id }) => id !== killedId);
const tokensOf = ({ sent }: BoardTab) =>
  sent.flatMap(({ message }) => (JSON.parse(message) as { token?: string }).token ?? []);

before(async () => {
  await deployment.start();
  ann = await deployment.signIn("ann");
  bob = await deployment.signIn("bob");
});

after(() => deployment.stop());

afterEach(async () => {
  for (const tab of [ann, bob]) {
    const { frames } = await tab.recording();
    assert.deepEqual([...tab.faults, ...frames.filter((frame) => frame.hasAlert || !frame.isConsistent)], []);
  }
});

/** Another page of the site, whose requests and errors do not count as the board's. */
async function sidePage(tab: BoardTab) {
  const page = await tab.page.context().newPage();
  await page.goto(`${tab.page.url()}style.css`);
  return page;
}

/** Sends a request of the user's own choice, and returns its rows, SQLSTATE or status. */
async function post(tab: BoardTab, path: string, body: object, token = String(tokensOf(tab).at(-1))) {
  const page = await sidePage(tab);
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const answer = await page.evaluate(
    async ([path, request]) => {
      const response = await fetch(path, request);
      return response.json().catch(() => ({ error: { code: `status ${response.status}` } })) as Promise<CallAnswer>;
    },
    [path, { method: "POST", headers, body: JSON.stringify(body) }] as const,
  );
  await page.close();
  return answer.error?.code ?? answer.results?.[0].rows.join();
}

const callAs = (tab: BoardTab, name: string, args: unknown[]) => post(tab, "/call", { function: name, args });

test("the committed types are those that the generator prints", () => {
  const { address, password } = environment.node();
  const args = ["types", "--schema", "api", `postgres://clusterd@${address}/clusterd`];
  const printed = execFileSync(BINARY, args, { encoding: "utf8", env: { ...process.env, PGPASSWORD: password } });
  assert.equal(readFileSync("example/page/functions.ts", "utf8"), printed);
});

test("a user reads and writes only the cards and totals of the user's teams", async () => {
  await ann.sees("3 cards, 10 points Add a dark theme", "To do");
  await ann.sees(/^Web$/, ann.page.locator("nav"));
  await bob.sees("1 card, 8 points Forecast the returns", "To do");
  await bob.click("Web");
  await bob.sees("3 cards, 10 points Add a dark theme", "To do");
  const card = await environment.node().value("SELECT id FROM cards WHERE title = 'Forecast the returns'");
  assert.equal(await callAs(ann, "newest_cards", ["Data", "To do"]), "");
  assert.equal(await callAs(ann, "team_totals", ["Data"]), "");
  assert.equal(await callAs(ann, "add_card", [crypto.randomUUID(), "Data", "Planted", 1]), "42501");
  assert.equal(await callAs(ann, "move_card", [card, "Done"]), "P0001");
  await callAs(ann, "delete_card", [card]);
  assert.match(String(await callAs(bob, "newest_cards", ["Data", "To do"])), /Forecast the returns/);
});

test("the page sends no SQL, and its token can send none", async () => {
  assert.doesNotMatch(JSON.stringify([ann.sent, bob.sent]), /query/);
  assert.equal(await callAs(ann, "public.user_id", []), "42883");
  assert.equal(await post(ann, "/sql", { query: "select 1" }), "status 404");
  const direct = await fetch(`${environment.url}sql`, {
    method: "POST",
    headers: { authorization: `Bearer ${String(tokensOf(ann).at(-1))}`, "content-type": "application/json" },
    body: JSON.stringify({ query: "select 1" }),
  });
  assert.equal(((await direct.json()) as CallAnswer).error?.code, "42501");
});

test("a token of the largest size passes nginx, for a call and for a socket", async () => {
  await environment.run(...jwtRule(200, "board_user", "api"));
  const padded = (length: number) => jwt("cleo", 600, { groups: "x".repeat(length) });
  const token = padded(Math.floor(((TOKEN_BYTES_MAX - padded(0).length) * 3) / 4) - 1);
  assert.ok(token.length > TOKEN_BYTES_MAX - 4);
  assert.equal(await post(ann, "/call", { function: "my_name" }, token), "cleo");
  const page = await sidePage(ann);
  const reply = await page.evaluate(async (token) => {
    const socket = new WebSocket(`wss://${location.host}/live`);
    socket.addEventListener("open", () => socket.send(JSON.stringify({ type: "auth", token })));
    const { data } = await new Promise<MessageEvent<string>>((resolve) => socket.addEventListener("message", resolve));
    return data;
  }, token);
  await page.close();
  assert.match(reply, /"type":"ready"/);
});

test("a card is added, moved and deleted, and its title stays text", async () => {
  const title = `<img src=x onerror="alert(1)">'); delete from cards; --`;
  await ann.add(title);
  await bob.click("Move to Doing", bob.card(title));
  await ann.sees(title, "Doing");
  await ann.click("Delete", ann.card(title));
  await bob.card(title).waitFor({ state: "detached" });
  await bob.sees("1 card, 8 points", "Doing");
});

test(`a change shows on the other page within ${LATENCY_MS_MAX} ms`, async (context) => {
  const latencies = [];
  for (let change = 0; change < CHANGES; change++) {
    const [writer, reader] = change % 2 ? [ann, bob] : [bob, ann];
    const title = `Change ${change}.`;
    await writer.add(title);
    await reader.card(title).waitFor();
    await writer.saved();
    const frame = (await reader.recording()).frames.find(({ titles }) => titles.includes(title));
    assert.ok(frame);
    latencies.push(frame.atMs - (await writer.recording()).submittedAtMs);
  }
  context.diagnostic(`from the submit on one page to the card on the other, in ms: ${latencies.join(" ")}`);
  assert.ok(Math.max(...latencies) < LATENCY_MS_MAX, `a change took ${Math.max(...latencies)} ms`);
});

test("the pages renew their tokens without reconnecting", async () => {
  for (const tab of [ann, bob]) {
    await until("the page has sent a new token", () => new Set(tokensOf(tab)).size > 1);
    assert.ok((await tab.recording()).frames.every(({ isStale }) => !isStale));
  }
});

test("a killed node goes unnoticed", async (context) => {
  // Of the nodes with a page's socket, the leader is the harder one to lose.
  const [[id, role] = []] = await environment.run(`
    SELECT node_id, l.role FROM pg_stat_activity JOIN mz_internal.mz_session_activity USING (pid)
      JOIN mz_internal.mz_node_liveness l USING (node_id)
    WHERE usename = 'board_user' ORDER BY l.role <> 'leader'`);
  killedId = Number(id);
  const killedAtMs = Date.now();
  const framesOf = async (tab: BoardTab) => (await tab.recording()).frames.filter(({ atMs }) => atMs >= killedAtMs);
  const titles = await ann.page.locator("h3").allTextContents();
  environment.node(({ id }) => id === killedId).signal("SIGKILL");
  await until("a page has lost its socket", async () =>
    [...(await framesOf(ann)), ...(await framesOf(bob))].some(({ isStale }) => isStale),
  );

  await Promise.all([ann.add("From ann"), bob.add("From bob")]);
  await Promise.all([ann.sees("From bob"), bob.sees("From ann")]);
  context.diagnostic(`both pages had new cards ${Date.now() - killedAtMs} ms after the ${String(role)} was killed`);
  for (const tab of [ann, bob]) {
    for (const frame of await framesOf(tab))
      assert.deepEqual(
        frame.titles.filter((title) => !title.startsWith("From")),
        titles,
      );
    assert.equal((await tab.recording()).hasShownNotice, false);
  }
  assert.match([...ann.received, ...bob.received].join(), /"resumed":true/);
});

test("a removed member's cards disappear", async () => {
  await survivor().run(`
    DELETE FROM members WHERE user_id = 'ann';
    INSERT INTO cards (team, title, points) VALUES ('Web', 'Not for ann', 1)`);
  await ann.sees("You are not a member of any team");
  await bob.sees("Not for ann");
  assert.equal(await ann.page.locator("article").count(), 0);
  // The page would also hide the cards of a team that has gone, so check that the server has retracted them.
  assert.match(ann.received.join(), /"diff":-1,"row":\["[^"]*","Web","Add a dark theme"/);
  assert.doesNotMatch(ann.received.join(), /Not for ann|Forecast/);
  assert.equal(await callAs(ann, "team_totals", ["Web"]), "");
});
