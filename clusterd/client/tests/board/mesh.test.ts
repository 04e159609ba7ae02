// Two pages of the example, through nginx in front of three nodes. The tests build on each other.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { startIssuer } from "../../example/issuer";
import { setUp } from "../../example/setup";
import { startSite } from "../../example/site";
import { BoardTab } from "../support/board-tab";
import { Environment, freePort } from "../support/environment";
import { startNginx } from "../support/nginx";
import { launch } from "../support/tab";
import { until } from "../support/until";

const PASSWORD = "of the superuser";
/** Short, so that the pages renew their tokens during the tests. */
const TOKEN_SECONDS = 20;
const CHANGES = 20;
const LATENCY_MS_MAX = 200;

const environment = new Environment();
const cleanups: (() => unknown)[] = [() => environment.stop()];
let database: string;
let ann: BoardTab;
let bob: BoardTab;
let killedId: number | undefined;

const survivor = () => environment.node(({ id }) => id !== killedId);
const tokensOf = ({ sent }: BoardTab) =>
  sent.flatMap(({ message }) => (JSON.parse(message) as { token?: string }).token ?? []);

before(async () => {
  const [site, issuer] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`];
  await environment.start(3, [`--http-origins=${site}`]);
  await environment.settled();
  await environment.run(`ALTER ROLE clusterd PASSWORD '${PASSWORD}'`);
  for (const node of environment.nodes) node.password = PASSWORD;
  const nginx = await startNginx(environment.folder, environment.nodes);
  cleanups.push(nginx.stop);
  database = new URL(nginx.url).origin;
  const origins = { site, issuer, database };
  for (const server of [await startSite(origins, "production"), await startIssuer(origins, TOKEN_SECONDS)])
    cleanups.push(() => server.close());
  await setUp(origins, PASSWORD);
  const browser = await launch();
  cleanups.push(() => browser.close());
  ann = await BoardTab.signIn(browser, origins, "ann");
  bob = await BoardTab.signIn(browser, origins, "bob");
});

after(async () => {
  for (const cleanup of cleanups.reverse()) await cleanup();
});

afterEach(async () => {
  for (const tab of [ann, bob]) {
    const { frames } = await tab.recording();
    assert.deepEqual([...tab.faults, ...frames.filter((frame) => frame.hasAlert || !frame.isConsistent)], []);
  }
});

/** Runs a statement of the user's own choice, and returns its rows, tag or SQLSTATE. */
async function runAs(tab: BoardTab, query: string) {
  const response = await fetch(`${database}/sql`, {
    method: "POST",
    headers: { authorization: `Bearer ${String(tokensOf(tab).at(-1))}`, "content-type": "application/json" },
    body: JSON.stringify({ query }),
  });
  const answer = (await response.json()) as {
    results?: [{ tag: string; rows?: string[][] }];
    error?: { code: string };
  };
  return answer.error?.code ?? answer.results?.[0].rows?.join() ?? answer.results?.[0].tag;
}

test("a user reads and writes only the cards and totals of the user's teams", async () => {
  await ann.sees("3 cards, 10 points Add a dark theme", "To do");
  await ann.sees(/^Web$/, ann.page.locator("nav"));
  await bob.sees("1 card, 8 points Forecast the returns", "To do");
  await bob.click("Web");
  await bob.sees("3 cards, 10 points Add a dark theme", "To do");
  for (const relation of ["members", "cards", "totals"])
    assert.equal(await runAs(ann, `select distinct team from ${relation}`), "Web");
  assert.equal(await runAs(ann, "delete from cards where team = 'Data'"), "DELETE 0");
  assert.equal(await runAs(ann, "update cards set team = 'Data'"), "42501");
  assert.equal(await runAs(ann, "insert into members values ('ann', 'Data')"), "42501");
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
  assert.match(ann.received.join(), /"diff":-1,"row":\["[^"]*","Add a dark theme"/);
  assert.doesNotMatch(ann.received.join(), /Not for ann|Forecast/);
  assert.equal(await runAs(ann, "select count(*) from totals"), "0");
});
