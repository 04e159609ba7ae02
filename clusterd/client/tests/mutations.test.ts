// Mutations against a scripted server.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { answer, changes, progress, refusal, Script, start } from "./support/script";
import { shown } from "./support/shown";

/** A live function with the id 1, everything that its listener has seen, and a mutation that appends a row to it. */
async function watchedList(context: TestContext) {
  const script = new Script(context);
  await script.accept();
  const list = script.client.watch("list", {});
  await script.pass();
  await script.reply(start(1, "+a"), progress(1));
  const seen: string[] = [];
  list.listen(() => seen.push(shown(list)));
  const append = (v: string) =>
    script.client.mutate("append", { v }, { optimistic: { list: (rows) => [...rows, { v }] } });
  return { script, list, seen, append };
}

const badGateway = () => new Response("Bad Gateway", { status: 502 });

test("an update shows once, also if the commit arrives before the answer", async (context) => {
  const { script, seen, append } = await watchedList(context);
  const appended = append("x");
  await script.pass();
  await script.reply(changes(1, "+x"), progress(2));
  await script.respond(answer("7"));
  await script.reply(changes(1, "+b"), progress(3, [1]));
  assert.deepEqual(await appended, [{ n: 7 }]);
  assert.deepEqual(seen, ["live a x", "live a b x"]);
});

test("an update stays until the commit shows, also if a new socket begins before it", async (context) => {
  const { script, seen, append } = await watchedList(context);
  const appended = append("x");
  await script.respond(answer("7"));
  await script.reply(progress(2));
  await script.reconnect();
  await script.reply(progress(3, [2]));
  await script.reconnect();
  await script.reply(start(3, "+b", true), progress(2));
  await script.reply(changes(3, "+x"), progress(3, [3]));
  await appended;
  assert.deepEqual(seen, ["live a x", "stale a x", "live a b x"]);
});

test("a rejected mutation is undone, and the next one lies over the rows that were held back", async (context) => {
  const { script, seen, append } = await watchedList(context);
  const rejected = assert.rejects(append("x"), { code: "23514" });
  void append("y").catch(() => undefined);
  await script.pass();
  await script.reply(changes(1, "+b"), progress(2));
  await script.respond(refusal("23514"));
  await rejected;
  assert.equal(script.calls.length, 1);
  await script.reply(progress(2, [1]));
  assert.deepEqual(seen, ["live a x y", "live a y", "live a b y"]);
  assert.equal(script.calls.length, 2);
});

test("mutations are sent one at a time and in order, also while the socket answers no sync", async (context) => {
  const { script, list, append } = await watchedList(context);
  for (const v of ["x", "y"]) void append(v);
  await script.pass();
  await script.pass(5000);
  assert.equal(script.calls.length, 1);
  await script.respond(answer("1"));
  await script.pass(1000);
  assert.deepEqual(
    script.calls.map(({ request }) => request.args),
    [{ v: "x" }, { v: "y" }],
  );
  assert.equal(new Set(script.calls.map(({ request }) => request.idempotency_key)).size, 2);
  await script.reply(changes(1, "+x +y"), progress(2, [1]));
  assert.equal(shown(list), "live a x y");
  await script.respond(answer("2"));
});

test("a mutation without updates holds nothing back", async (context) => {
  const { script, list } = await watchedList(context);
  const done = script.client.mutate("append", { v: "x" }).then(() => shown(list));
  await script.pass();
  await script.reply(changes(1, "+b"), progress(2));
  assert.equal(shown(list), "live a b");
  await script.respond(answer("1"));
  await script.reply(changes(1, "+x"), progress(3, [1]));
  assert.equal(await done, "live a b x");
});

test("a mutation is repeated with its key after each failure that may pass", async (context) => {
  const { script, seen, append } = await watchedList(context);
  const appended = append("x");
  await script.pass();
  script.calls[0]?.lose(new TypeError("the connection was reset"));
  await script.pass();
  const statuses = [502, 503, 504].map((status) => new Response("", { status }));
  for (const response of [...statuses, refusal("08007"), refusal("57P01"), refusal("40001")]) {
    await script.reply({ type: "heartbeat" });
    await script.pass(10_000);
    await script.respond(response);
  }
  // The next attempt gets no answer at all.
  for (let step = 0; step < 5; step++) {
    await script.reply({ type: "heartbeat" });
    await script.pass(10_000);
  }
  await script.respond(answer("1"));
  await script.reply(changes(1, "+x"), progress(2, [1]));
  await appended;
  assert.equal(script.calls.length, 9);
  assert.equal(new Set(script.calls.map(({ request }) => JSON.stringify(request))).size, 1);
  assert.deepEqual(
    seen.filter((text, at) => text !== seen[at - 1]),
    ["live a x", "stale a x", "live a x"],
  );
});

test("a repetition waits for Retry-After", async (context) => {
  const { script, append } = await watchedList(context);
  const rejected = assert.rejects(append("x"), { code: "28P01" });
  await script.respond(refusal("53400", 429, { "retry-after": "3" }));
  await script.pass(2999);
  assert.equal(script.calls.length, 1);
  await script.pass(251);
  await script.respond(refusal("28P01", 401));
  await rejected;
});

for (const [cause, end] of Object.entries<(script: Script) => unknown>({
  "a refused login": (script) => script.pass(250).then(() => script.respond(refusal("28P01", 401))),
  "a pause after which the server may have forgotten the key": (script) => script.pass(3600_000),
  "the end of the client": (script) => script.client.close(),
}))
  test(`the outcome is unknown after a lost answer and ${cause}`, async (context) => {
    const { script, list, append } = await watchedList(context);
    const rejected = assert.rejects(append("x"), { code: "08007" });
    await script.respond(badGateway());
    await end(script);
    await rejected;
    assert.doesNotMatch(shown(list), /x/);
  });

test("closing a client resolves a committed mutation, and sends no further one", async (context) => {
  const { script, append } = await watchedList(context);
  const [committed, unsent] = [append("x"), assert.rejects(append("y"), { code: "08003" })];
  await script.respond(answer("1"));
  script.client.close();
  await Promise.all([committed, unsent]);
  assert.equal(script.calls.length, 1);
});

test("an update that throws is reported and left out", async (context) => {
  const { script, list } = await watchedList(context);
  void script.client.mutate("append", {}, { optimistic: { list: () => assert.fail("in the update") } });
  const report = context.mock.method(globalThis, "queueMicrotask", () => undefined, { times: 1 });
  assert.equal(shown(list), "live a");
  assert.throws(() => report.mock.calls[0]?.arguments[0]?.(), /in the update/);
  await script.respond(answer("1"));
});

test("a call is not repeated", async (context) => {
  const { script } = await watchedList(context);
  const rejected = assert.rejects(script.client.call("count", {}), /status 502/);
  await script.respond(badGateway());
  await rejected;
  assert.deepEqual(
    script.calls.map(({ request }) => request),
    [{ function: "count", args: {} }],
  );
});
