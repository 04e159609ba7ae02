import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { useLive, useWatch } from "../src/react";
import { hookRenderer } from "./support/hooks";
import { failure, progress, Script, start } from "./support/script";

async function setUp(context: TestContext) {
  const script = new Script(context);
  await script.accept();
  const { render, seen } = hookRenderer(context);
  return {
    script,
    client: script.client,
    seen,
    render: (hooks: Parameters<typeof render>[0]) => (render(hooks), script.pass()),
    subscribed: () => script.sent("subscribe").flatMap(({ subscriptions }) => subscriptions.map(({ id }) => id)),
    unsubscribed: () => script.sent("unsubscribe").flatMap(({ ids }) => ids),
  };
}

test("equal hooks share a subscription, which ends with the last of them", async (context) => {
  const { script, client, seen, render, subscribed, unsubscribed } = await setUp(context);
  const first = () => useWatch(client, "list", { day: new Date(0), team: 1n });
  const equal = () => useWatch(client, "list", { team: 1n, day: new Date(0) });
  await render({ first, equal });
  await script.reply(start(1, "+a"), progress(1));
  await render({ successor: equal });
  assert.deepEqual(seen, { first: ["loading", "live a"], equal: ["loading", "live a"], successor: ["live a"] });
  assert.deepEqual([subscribed(), unsubscribed()], [[1], []]);
  await render({});
  assert.deepEqual(unsubscribed(), [1]);
});

test("hooks that differ in parameters, in the kind of values or in their source share nothing", async (context) => {
  const { client, render, subscribed } = await setUp(context);
  await render({
    one: () => useLive(client, "q", [1]),
    equal: () => useLive(client, "q", [1], { keepPrevious: true }),
    two: () => useLive(client, "q", [2]),
    typed: () => useLive(client, "q", [1], { typed: true }),
    watched: () => useWatch(client, "q", ["1"]),
  });
  assert.equal(subscribed().length, 4);
});

test("a component that is mounted anew repeats a failed subscription", async (context) => {
  const { script, client, render, subscribed } = await setUp(context);
  const hook = () => useLive(client, "q");
  await render({ first: hook });
  await script.reply(failure(1, "42501"));
  await render({ second: hook });
  assert.deepEqual(subscribed(), [1, 2]);
});

test("keepPrevious keeps the rows while other parameters load, but not those of other SQL", async (context) => {
  const { script, client, seen, render } = await setUp(context);
  const show = (sql: string, param: number) =>
    render({
      kept: () => useLive(client, sql, [param], { keepPrevious: true }),
      plain: () => useLive(client, sql, [param]),
    });
  await show("q", 1);
  await script.reply(start(1, "+a"), progress(1));
  await show("q", 2);
  await show("q", 3);
  await script.reply(start(3, "+c"), progress(2));
  await show("other", 3);
  assert.deepEqual(seen, {
    kept: ["loading", "live a", "loading a", "live c", "loading"],
    plain: ["loading", "live a", "loading", "live c", "loading"],
  });
});
