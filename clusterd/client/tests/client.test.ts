import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { connect, type Options, type Param } from "../src/index";
import { changes, failure, progress, Script, start } from "./support/script";
import { shown } from "./support/shown";

/** Two live subscriptions with the ids 1 and 2. */
async function twoResults(context: TestContext, options?: Partial<Options>) {
  const script = new Script(context, options);
  await script.accept();
  const [a, b] = [script.client.subscribe("a"), script.client.subscribe("b")];
  await script.pass();
  await script.reply(start(1, "+a1"), start(2, "+b1"), progress(1));
  return { script, a, b };
}

test("the subscriptions of one tick share a message, without those that were closed", async (context) => {
  const { script } = await twoResults(context);
  script.client.subscribe("c").close();
  await script.pass();
  const queries = script
    .sent("subscribe")
    .map(({ subscriptions }) => subscriptions.map((request) => "query" in request && request.query));
  assert.deepEqual(queries, [["a", "b"]]);
});

test("all results are replaced before a listener runs, and unchanged ones stay the same objects", async (context) => {
  const { script, a, b } = await twoResults(context);
  const seen: string[] = [];
  a.listen(() => seen.push(shown(a, b)));
  await script.reply(changes(1, "-a1 +a2"), changes(2, "+b2"));
  assert.equal(shown(a, b), "live a1 | live b1");
  await script.reply(progress(2));
  const [result, row] = [a.result, b.result.rows[0]];
  await script.reply(changes(1, "+x -x"), start(2, "+b1 +b3"), progress(3));
  assert.deepEqual(seen, ["live a2 | live b1 b2"]);
  assert.equal(shown(b), "live b1 b3");
  assert.ok(a.result === result && b.result.rows[0] === row);
});

test("a listener that throws does not keep the others from running", async (context) => {
  const { script, a, b } = await twoResults(context);
  const listener = context.mock.fn();
  const report = context.mock.method(globalThis, "queueMicrotask", () => undefined, { times: 1 });
  a.listen(() => assert.fail("in the listener"));
  b.listen(listener);
  await script.reply(changes(1, "+a2"), changes(2, "+b2"), progress(2));
  assert.equal(listener.mock.callCount(), 1);
  assert.throws(() => report.mock.calls[0]?.arguments[0]?.(), /in the listener/);
});

test("old results stay, and sync waits, until all subscriptions have resumed", async (context) => {
  const { script, a, b } = await twoResults(context);
  const synced = script.client.sync().then(() => shown(a, b));
  await script.reply(changes(1, "+lost"));
  await script.reconnect();
  await script.reply(start(3, "+a2", true), failure(4, "57P03", 1000), progress(2, [2]));
  assert.equal(shown(a, b), "stale a1 | stale b1");
  await script.pass(1250);
  await script.reply(start(5, "+b3"), changes(3, "+a3"), progress(3));
  assert.equal(await synced, "live a1 a2 a3 | live b3");
});

test("a resume names the start and the progress of the rows that are shown", async (context) => {
  const { script, a } = await twoResults(context);
  await script.reconnect();
  await script.reply(start(3, "+other"), progress(2));
  await script.reconnect();
  assert.deepEqual(script.sent("subscribe")[0]?.subscriptions[0]?.resume, { token: "token1", timestamp: "1" });
  await script.reply(start(5, "+a2", true), start(6, "+b2"), progress(3));
  assert.equal(shown(a), "live a1 a2");
});

test("a subscription that keeps failing gives up its rows, lets the others go on, and recovers", async (context) => {
  const { script, a, b } = await twoResults(context);
  for (const id of [2, 3, 4]) {
    await script.reply(failure(id, "57014", 1000), changes(1, `+a${id}`), progress(id));
    assert.equal(shown(a, b), id < 4 ? "stale a1 | stale b1" : "live a1 a2 a3 a4 | failed 57014");
    await script.pass(2000);
  }
  await script.reply(start(5, "+b5"), progress(5));
  assert.equal(shown(b), "live b5");
});

test("closing the subscription that the others wait for asks for a progress message", async (context) => {
  const { script, a, b } = await twoResults(context);
  await script.reconnect();
  await script.reply(start(3, "+a2"), progress(2));
  b.close();
  await script.pass();
  assert.deepEqual(script.socket.sent.slice(-2), [
    { type: "unsubscribe", ids: [4] },
    { type: "sync", id: 1 },
  ]);
  await script.reply(start(4, "+late"), progress(2, [1]));
  assert.equal(shown(a, b), "live a2 | stale b1");
});

test("the answer to an earlier sync does not resolve a later one", async (context) => {
  const { script, a } = await twoResults(context);
  const first = script.client.sync().then(() => shown(a));
  await script.pass();
  const second = script.client.sync().then(() => shown(a));
  await script.reply(progress(2, [1]));
  await script.reply(changes(1, "+a3"), progress(3, [2]));
  assert.deepEqual([await first, await second], ["live a1", "live a1 a3"]);
});

test("sync waits for the first rows of earlier subscriptions", async (context) => {
  const { script } = await twoResults(context);
  const c = script.client.subscribe("c");
  const synced = script.client.sync().then(() => shown(c));
  await script.pass();
  await script.reply(progress(2, [1]));
  await script.reply(start(3, "+c3"), progress(3));
  assert.equal(await synced, "live c3");
});

test("a silent socket and an unanswered handshake are given up", async (context) => {
  const { script, a } = await twoResults(context);
  await script.pass(19_000);
  await script.reply({ type: "heartbeat" });
  await script.pass(19_000);
  assert.equal(shown(a), "live a1");
  await script.pass(1000);
  await script.reply(changes(1, "+late"), progress(2));
  assert.equal(shown(a), "stale a1");
  for (const ms of [250, 10_000, 500]) await script.pass(ms);
  assert.deepEqual(
    script.sockets.map(({ readyState }) => readyState),
    [3, 3, 0],
  );
});

test("a reconnect waits for retry_ms and a random part of a range that grows to a limit", async (context) => {
  context.mock.method(Math, "random", () => 0.5);
  const script = new Script(context);
  for (const [attempt, ms] of [125, 250, 500, 1000, 2000, 4000, 5000, 5000].entries()) {
    await script.accept(failure(undefined, "53300", 1000));
    await script.pass(999 + ms);
    assert.equal(script.sockets.length, attempt + 1);
    await script.pass(1);
    assert.equal(script.sockets.length, attempt + 2);
  }
});

test("a renewal is repeated when the token function fails", async (context) => {
  context.mock.method(Math, "random", () => 0);
  const tokens = ["first", undefined, "second"];
  const script = new Script(context, { token: () => tokens.shift() ?? Promise.reject(new Error("down")) });
  await script.accept({ type: "ready", expires_in_ms: 8000 });
  for (const ms of [4000, 2000]) await script.pass(ms);
  assert.deepEqual(
    script.sent("auth").map(({ token }) => token),
    ["first", "second"],
  );
});

test("a refused login discards the rows, and a token function gets another try", async (context) => {
  const { script, a } = await twoResults(context, { token: () => "token" });
  await script.reply(failure(undefined, "28000"));
  const rejected = assert.rejects(script.client.sync(), { code: "28P01" });
  await script.pass(250);
  await script.accept(failure(undefined, "28P01"));
  await rejected;
  assert.equal(shown(a), "failed 28P01");
  await script.pass(5500);
  await script.accept();
  await script.reply(start(3, "+a2"), progress(2));
  assert.equal(shown(a), "live a2");
});

test("a closed client opens no socket and calls no listener", async (context) => {
  const { script, a } = await twoResults(context);
  script.socket.onclose?.();
  a.listen(() => assert.fail("the listener was called"));
  script.client.close();
  await assert.rejects(script.client.sync(), { code: "08003" });
  await script.pass(60_000);
  assert.equal(script.sockets.length, 1);
});

test("a result is limited in rows and characters, but may be replaced as a whole", async (context) => {
  const { script, a, b } = await twoResults(context, { resultLimit: { rows: 1, characters: 4 } });
  await script.reply(changes(1, "+a2 -a1"), progress(2), start(2, "+large"));
  assert.equal(shown(a, b), "live a2 | failed 54000");
  await script.reply(changes(1, "+a3"), progress(3));
  assert.equal(shown(a), "failed 54000");
  assert.deepEqual(
    script.sent("unsubscribe").flatMap(({ ids }) => ids),
    [2, 1],
  );
});

test("a wrong address or parameter throws at once", (context) => {
  const { client } = new Script(context);
  assert.throws(() => connect({ url: "postgresql://127.0.0.1/" }), /not the address of a WebSocket/);
  for (const param of [undefined, [undefined], {}, new Date(NaN)] as unknown[])
    assert.throws(() => client.subscribe("", [1, param as Param]), /parameter \$2/);
});

test("rows follow their sort keys, and a row that only moves stays the same object", async (context) => {
  const { script, a } = await twoResults(context);
  await script.reply(start(1, "+z@1 +y@2 +z@3"), progress(2));
  assert.equal(shown(a), "live z y z");
  const { rows, entries } = a.result;
  assert.deepEqual(
    entries.map(({ values, copies }) => [...values, copies]),
    [
      ["z", 2],
      ["y", 1],
    ],
  );

  await script.reply(changes(1, "+x@1 -z@1 +z@2 -y@2 +y@3 -z@3 +z@4"), progress(3));
  assert.equal(shown(a), "live x z y z");
  assert.ok(rows.every((row, at) => row === a.result.rows[at + 1]));
  assert.deepEqual(
    a.result.changes.map(({ values }) => values),
    [["x"]],
  );

  await script.reply(changes(1, "-x@1 +y@1 -y@3 +x@3"), progress(4));
  assert.equal(shown(a), "live y z x z");
  assert.deepEqual(a.result.changes, []);
});

test("after a change to a node that sends no sort keys, rows are sorted by their values", async (context) => {
  const { script, a } = await twoResults(context);
  await script.reply(start(1, "+z@1 +y@2"), progress(2));
  await script.reconnect();
  await script.reply(start(3, "+z +y +x"), start(4, "+b1"), progress(3));
  assert.equal(shown(a), "live x y z");
});
