import assert from "node:assert/strict";
import type { Node } from "../../../../client/tests/support/environment";
import { environment, scenario } from "../support/scenario";
import { until } from "../../../../client/tests/support/until";

async function whileSilent(nodeId: number, body: (other: Node) => Promise<unknown>) {
  const silent = environment.node(({ id }) => id === nodeId);
  silent.signal("SIGSTOP");
  try {
    await body(environment.node((node) => node !== silent));
  } finally {
    silent.signal("SIGCONT");
  }
}

scenario("a live table and its page go on through another node when their own falls silent", async (tab) => {
  await environment.run("CREATE TABLE beats (name text)", "INSERT INTO beats VALUES ('before')");
  await tab.open("live", { name: "beats" });
  await tab.sees("before", "Rows");
  // The rows have a socket of their own, which the balancer may have given to another node.
  const ofRows = await environment.node().value(`
    SELECT node_id FROM pg_stat_activity JOIN mz_internal.mz_session_activity USING (pid)
    WHERE query LIKE 'SUBSCRIBE%beats%'`);
  await whileSilent(Number(ofRows), async (other) => {
    await tab.page.waitForEvent("websocket", (socket) => socket.url().endsWith("/console/live"));
    await other.run("INSERT INTO beats VALUES ('after')");
    await tab.sees(/2 rows.*after before/, "Rows");
  });
  await environment.settled();
  const own = await tab.nodeId();
  await whileSilent(own, () => until("another node is connected", async () => (await tab.nodeId()) !== own));
});

scenario("a killed node is named within 3 s through another; so is a lost majority", async (tab, context) => {
  await environment.settled();
  await tab.open("sql");
  await tab.run("BEGIN");
  await tab.open("overview");
  await tab.sees("3 of 3 up");
  const first = await tab.nodeId();
  environment.node(({ id }) => id === first).signal("SIGKILL");
  const ms = await tab.sees(`Node ${first} has been down for`, "Problems");
  context.diagnostic(`the node was named after ${ms} ms`);
  assert.ok(ms < 3000);

  await tab.open("sql");
  await tab.sees("Its transaction was rolled back");
  await tab.click("Start a new session");
  await tab.run("CREATE TABLE survivors (n int)");
  await tab.sees("CREATE TABLE", "Results");

  await tab.open("overview");
  const last = await tab.nodeId();
  environment.node(({ id }) => id !== first && id !== last).signal("SIGKILL");
  await tab.sees("This node has no majority: it reaches 1 of 3 voters");
  const greetings = () => tab.received.filter((message) => message.includes('"type":"hello"')).length;
  const before = greetings();
  await until("the console has looked for a better node", () => greetings() > before);
  await tab.open("catalog");
  await tab.sees(/no majority.*survivors/);
});
