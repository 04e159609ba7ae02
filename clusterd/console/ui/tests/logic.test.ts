import { RowSet } from "@clusterd/client/row-set";
import assert from "node:assert/strict";
import { test } from "node:test";
import { errorOf } from "../src/facts/health";
import { isolated } from "../src/lib/values";
import { neighbourhood } from "../src/pages/catalog/neighbourhood";
import { MARK_MS, RecentChanges } from "../src/pages/live/recent-changes";
import { linkProblems, objectProblems, storageProblems, zoneProblems } from "../src/pages/overview/diagnosis";
import { transactionAfter } from "../src/pages/sql/transaction";
import { Patience } from "../src/server/patience";

const change = (diff: number, ...row: string[]) => ({ diff, row });

test("changed rows are marked in their places, and their marks fade", () => {
  const columns = ["k", "v"].map((name) => ({ name, type: "text" }));
  const rows = new RowSet(columns, []);
  function apply(...changes: ReturnType<typeof change>[]) {
    rows.collect(changes);
    return { changes: rows.apply(), columns, order: [], entries: rows.entries };
  }
  const recent = new RecentChanges(apply(change(1, "a", "1"), change(2, "b", "1")));
  const shown = (nowMs: number) =>
    recent.entries(nowMs).map(({ values, copies, mark }) => `${values.join("")}×${copies} ${mark?.kind ?? ""}`.trim());
  assert.deepEqual(shown(0), ["a1×1", "b1×2"]);
  recent.record(apply(change(1, "a", "2"), change(-1, "a", "1"), change(-2, "b", "1"), change(1, "c", "1")), 0);
  assert.deepEqual(shown(0), ["a2×1 changed", "b1×0 removed", "c1×1 added"]);
  assert.deepEqual(shown(MARK_MS), ["a2×1", "c1×1"]);
});

test("the graph has the nearest inputs and readers, and no siblings", () => {
  const edges = ["ab", "ax", "bc", "cd", "be"].map((pair) => ({ input: pair.charAt(0), reader: pair.charAt(1) }));
  const { ids, omitted } = neighbourhood("b", edges, 2);
  assert.deepEqual([ids.join(""), omitted], ["bace", 1]);
});

test("each troubled object gets one sentence with its cause", () => {
  const object = (name: string, type: string) => ({
    id: name,
    oid: "",
    schema: "public",
    name,
    type,
    owner: "",
    cluster: "",
  });
  const stalled = { status: "stalled", error: "connection refused", hint: "", stopped: true };
  const problems = objectProblems({
    objects: [object("shop", "source"), object("orders", "table"), object("revenue", "materialized view")],
    connectors: [
      { id: "shop", source_id: "", ...stalled },
      { id: "orders", source_id: "shop", ...stalled },
    ],
    builds: [],
    lagging: [
      { id: "shop", seconds: 60 },
      { id: "revenue", seconds: 4 },
    ],
    causes: [{ id: "revenue", operator: "LinearJoin", warning: "", seconds: 9, bytes: 2.1 * 2 ** 30 }],
  });
  assert.deepEqual(
    problems.map(({ text }) => text),
    ["source shop has stopped: connection refused", "materialized view revenue is 4 s behind: its join holds 2.1 GB"],
  );
});

test("a transaction follows the tags, and in doubt stays open", () => {
  assert.equal(transactionAfter("idle", "START TRANSACTION", "start transaction"), "open");
  assert.equal(transactionAfter("open", "COMMIT", "rollback to s; end"), "idle");
  assert.equal(transactionAfter("failed", "ROLLBACK", "abort"), "idle");
  assert.equal(transactionAfter("failed", "ROLLBACK", "rollback work to s"), "open");
  assert.equal(transactionAfter("open", "COMMIT", "commit and chain"), "open");
});

test("a slow link gets more time, for as long as it needs it", () => {
  const patience = new Patience();
  patience.gaveUp(5000);
  patience.gaveUp(15_000);
  patience.heard(12_000, 500_000);
  patience.heard(2000, 1_000_000);
  assert.deepEqual([patience.limitMs(false), patience.limitMs(true)], [20_000, 60_000]);
  patience.heard(2000, 1_200_000);
  assert.equal(patience.limitMs(false), 5000);
});

test("a sample between gaps gets a point", () => {
  assert.deepEqual(isolated([0, null, 1, 2, null, 3]), [0, 5]);
});

test("a hidden error has no hint", () => {
  const source = { id: "", source_id: "", status: "stalled", stopped: true, hint: "Check HOST." };
  assert.deepEqual(errorOf({ ...source, error: "<insufficient privilege>" }), {
    message: "your role may not see its error",
  });
});

test("damaged parts, and parts without any copy, are worse than too few copies", () => {
  const nodes = [0, 1].map((damaged_parts) => ({ node_id: damaged_parts + 1, damaged_parts }));
  const problems = (min_copies: number) =>
    [...storageProblems(nodes, [{ tables: 1, parts: 3, min_copies }])].map(({ tone, text }) => `${tone}: ${text}`);
  assert.deepEqual(problems(2), [
    "bad: node 2 has 1 damaged or missing part",
    "warning: 3 parts of 1 table have too few copies",
  ]);
  assert.match(problems(0)[1] ?? "", /^bad/);
});

test("a critical zone is a problem unless it is the only one", () => {
  const critical = { zone: "a", at_risk: "the majority of ENV", warning: "" };
  const beside = (zone: string) =>
    [...zoneProblems([critical, { zone, at_risk: "", warning: "look" }])].map(({ text }) => text);
  assert.deepEqual(beside(""), ["look"]);
  assert.deepEqual(beside("b"), ["the loss of zone a would cost the majority of ENV", "zone b: look"]);
});

test("a slow link is named with its remedy", () => {
  const [problem] = linkProblems([{ node_id: 1, peer_id: 3, round_trip_seconds: 0.4, remedy: "move the node" }]);
  assert.match(problem?.text ?? "", /between nodes 1 and 3 takes 400\sms/);
  assert.equal(problem?.hint, "Move the node.");
});
