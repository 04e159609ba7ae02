// Mutations of three pages, through the guide's nginx and three distant nodes that are killed in turn.
// If SCREENSHOTS names a folder, the tests leave pictures of the pages there.
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { CallRequest } from "../../src/protocol";
import type { BoardTab } from "../support/board-tab";
import { Deployment } from "../support/deployment";
import { until } from "../support/until";

const ROUND_TRIP_MS = 20;
const USERS = ["ann", "bob", "cleo"];
/** Each card is added, moved twice and deleted. */
const CARDS = 250;
const EFFECTS = ["To do", "Doing", "Done", "deleted"];
const KILLS = 6;
/** A kill seldom falls between a commit and its answer, so the pages also lose one in so many answers. */
const ANSWERS_PER_LOSS = 40;
/** What the browser logs for a refused call, and for a request or socket of a killed node. */
const NETWORK_ERROR = /^(Failed to load resource|WebSocket connection to)/;

const deployment = new Deployment();
const { environment } = deployment;
const tabs: BoardTab[] = [];

before(async () => {
  await deployment.start(ROUND_TRIP_MS);
  await environment.run(
    "INSERT INTO members VALUES ('cleo', 'Web')",
    "CREATE TABLE effects (title text, effect text)",
    `CREATE FUNCTION log_effect() RETURNS trigger SECURITY DEFINER LANGUAGE plpgsql AS $$ BEGIN
      INSERT INTO effects VALUES (coalesce(NEW.title, OLD.title), coalesce(NEW.stage::text, 'deleted'));
      RETURN NULL;
    END $$`,
    "CREATE TRIGGER logged AFTER INSERT OR UPDATE OR DELETE ON cards FOR EACH ROW EXECUTE FUNCTION log_effect()",
  );
  for (const user of USERS) {
    const tab = await deployment.signIn(user);
    await tab.click("Web");
    await tab.sees("Add a dark theme");
    tabs.push(tab);
  }
});

after(() => deployment.stop());

async function screenshot(tab: BoardTab | undefined, name: string) {
  if (process.env.SCREENSHOTS) await tab?.page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`) });
}

/** For each card, the stages in which a page has shown it one after the other, and -1 for its disappearance. */
async function histories(tab: BoardTab) {
  const byTitle = new Map<string, number[]>();
  for (const { titles, stages, isConsistent } of (await tab.recording()).frames) {
    assert.ok(isConsistent && new Set(titles).size === titles.length, `a page has shown ${titles.join()}`);
    for (const title of new Set([...titles, ...byTitle.keys()])) {
      const [history, stage] = [byTitle.get(title) ?? [], stages[titles.indexOf(title)] ?? -1];
      if (history.at(-1) !== stage) byTitle.set(title, [...history, stage]);
    }
  }
  return byTitle;
}

/** Makes all mutations of a card without waiting for the server. It runs in the page, which takes much less time. */
async function playCard(title: string) {
  document.querySelector("input")?.focus();
  // eslint-disable-next-line @typescript-eslint/no-deprecated -- nothing else types as a user does.
  document.execCommand("insertText", false, title);
  document.querySelector("form")?.requestSubmit();
  for (const label of ["Move to Doing", "Move to Done", "Delete"]) {
    // The optimistic update has to show by the next task.
    await new Promise((resolve) => setTimeout(resolve));
    const card = [...document.querySelectorAll("article")].find(({ textContent }) => textContent.startsWith(title));
    const button = card?.querySelector<HTMLElement>(`[aria-label="${label}"]`);
    if (!button) throw new Error(`the page offers no "${label}" for ${title}`);
    button.click();
  }
}

/** Runs in the page. */
function loseAnswers(answersPerLoss: number) {
  const send = fetch;
  let answers = 0;
  window.fetch = async (url, request) => {
    const response = await send(url, request);
    if (response.url.endsWith("/call") && ++answers % answersPerLoss === 0) throw new TypeError("the answer is lost");
    return response;
  };
}

/** Every other victim is the leader. Each is down while some cards are played. */
async function killNodes(played: () => number) {
  const step = Math.floor(CARDS / (KILLS + 1));
  for (let kill = 1; kill <= KILLS; kill++) {
    // Each wait has its own deadline, so only a standstill fails.
    const playedAtLeast = async (count: number) => {
      for (let seen = played(); seen < count; seen = played()) await until("a card is played", () => played() > seen);
    };
    await playedAtLeast(kill * step);
    await environment.settled();
    const leader = await environment
      .node()
      .value("SELECT node_id FROM mz_internal.mz_node_liveness WHERE role = 'leader'");
    assert.ok(played() < CARDS, `the mutations have ended before kill ${kill}`);
    const restart = await environment.node(({ id }) => (String(id) === leader) === (kill % 2 === 1)).kill();
    await playedAtLeast(Math.min(played() + 2 * USERS.length, CARDS));
    if (kill === 1) await screenshot(tabs[0], "while-a-node-is-down");
    await restart();
  }
}

test(`${CARDS * EFFECTS.length} mutations each take effect once while nodes are killed`, async (context) => {
  const roundTripMs = await environment
    .node()
    .value("SELECT round(1000 * min(round_trip_seconds)) FROM mz_internal.mz_node_round_trips");
  assert.ok(Number(roundTripMs) >= 0.9 * ROUND_TRIP_MS, `the nodes are ${roundTripMs} ms apart`);
  const keys: unknown[] = [];
  for (const { page } of tabs) {
    await page.evaluate(loseAnswers, ANSWERS_PER_LOSS);
    page.on("request", (request) => {
      if (request.url().endsWith("/call")) keys.push((request.postDataJSON() as CallRequest).idempotency_key);
    });
  }
  const titles = Array.from({ length: CARDS }, (_, card) => `Card ${card}.`);
  const players = new Map<string, BoardTab>();
  let played = 0;
  async function play(tab: BoardTab) {
    for (let title = titles[players.size]; title; title = titles[players.size]) {
      players.set(title, tab);
      await tab.page.evaluate(playCard, title);
      await tab.saved();
      played++;
    }
  }
  await Promise.all([...tabs.map(play), killNodes(() => played)]);
  context.diagnostic(`${keys.length} requests and ${KILLS} kills, at round trips of ${roundTripMs} ms`);

  assert.equal(new Set(keys).size, CARDS * EFFECTS.length);
  const effects = await environment.run("SELECT title || effect FROM effects");
  assert.deepEqual(effects.flat().sort(), titles.flatMap((title) => EFFECTS.map((effect) => title + effect)).sort());
  for (const tab of tabs) {
    await tab.card("Card ").first().waitFor({ state: "detached" });
    const byTitle = await histories(tab);
    // A page shows each step of its own cards. It may skip steps of the others, but never goes back.
    for (const title of titles)
      assert.match(byTitle.get(title)?.join("") ?? "", players.get(title) === tab ? /^012-1$/ : /^(0?1?2?-1)?$/, title);
    assert.ok((await tab.recording()).frames.every(({ hasAlert }) => !hasAlert));
    assert.deepEqual(
      tab.faults.filter((fault) => !NETWORK_ERROR.test(fault)),
      [],
    );
  }
  await screenshot(tabs[0], "after-the-mutations");
});

test("a rejected mutation is undone on its page, and never shows on another", async () => {
  const [ann, bob] = tabs;
  assert.ok(ann && bob);
  const title = "Rewrite the shop";
  await ann.add(title, 21);
  await Promise.all([ann.saved(), bob.sees(title, "To do")]);
  // The lock keeps the mutation waiting, so that its optimistic update can be seen.
  const locker = await environment.node().connect();
  await locker.query("BEGIN");
  await locker.query("SELECT FROM cards WHERE title = $1 FOR UPDATE", [title]);
  await ann.click("Move to Doing", ann.card(title));
  await ann.sees(`2 cards, 29 points ${title}`, "Doing");
  await screenshot(ann, "before-the-rejection");
  await locker.end();

  await ann.sees(`Split "${title}" first`);
  await ann.sees(`4 cards, 31 points ${title}`, "To do");
  await screenshot(ann, "after-the-rejection");
  assert.deepEqual([(await histories(ann)).get(title), (await histories(bob)).get(title)], [[0, 1, 0], [0]]);
  assert.deepEqual(await environment.run(`SELECT effect FROM effects WHERE title = '${title}'`), [["To do"]]);
});
