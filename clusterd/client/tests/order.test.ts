import assert from "node:assert/strict";
import { test } from "node:test";
import { orderOf } from "../src/order";

test("values sort by the type of their column", () => {
  for (const [type, sorted] of Object.entries({
    "timestamp with time zone": ["2024-10-27 02:30:00+02", "2024-10-27 02:00:00.25+01", "2024-10-27 02:00:00.5+01"],
    date: ["-infinity", "0500-01-01 BC", "0044-03-15 BC", "0099-01-01", "1970-01-01", "300000-01-01", "infinity"],
    time: ["10:00:00", "10:00:00.125", "10:00:00.5"],
    interval: ["-1 years -2 mons +3 days", "-00:00:01", "00:00:00.25", "00:00:00.5", "1 day", "25:00:00", "1 mon"],
    uuid: ["10000000", "9a000000", "a0000000"].map((start) => `${start}-0000-0000-0000-000000000000`),
  }))
    assert.deepEqual(sorted.toReversed().sort(orderOf({ name: "", type })), sorted);
});
