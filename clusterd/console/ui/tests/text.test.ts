import assert from "node:assert/strict";
import { test } from "node:test";
import { toCsv } from "../src/lib/csv";
import { mayHoldSecret, offsetOf, qualified, subscribeTo, withParams } from "../src/lib/sql";
import { compare } from "../src/lib/values";

test("CSV keeps NULL, empty text, quotes, lines and numbers apart", () => {
  assert.equal(toCsv([], [[null, "", 'a "b",\nc', "-1.5e-07"]]), '\r\n,"","a ""b"",\nc",-1.5e-07\r\n');
});

test("CSV has no formula in a name or a value", () => {
  for (const formula of ["=1+1", "+A1", "-1+A1", "@SUM(A1)", " =1", "＝1"]) {
    assert.equal(toCsv([{ name: formula, type: "text" }], [[formula]]), `"'${formula}"\r\n`.repeat(2));
  }
  assert.equal(toCsv([], [["a;=1\t=2\n=3"]]), `\r\n"a;'=1\t'=2\n'=3"\r\n`);
});

test("secrets are recognized, also in mistyped statements", () => {
  for (const sql of [
    "ALTER ROLE r PASSWORD 'x'",
    "alter role r pasword 'x'",
    "craete/**/secret s as $$x$$",
    "SELECT 'postgres://u:x@host'",
  ])
    assert.ok(mayHoldSecret(sql), sql);
  assert.ok(!mayHoldSecret("CREATE TABLE users (id int PRIMARY KEY, role text DEFAULT 'x')"));
});

test("names and parameters are quoted", () => {
  assert.equal(qualified({ schema: "a.b", name: 'c"; --' }), '"a.b"."c""; --"');
  assert.equal(withParams("SELECT $1, $2", ["it's $2", "$&"]), "SELECT 'it''s $2', '$&'");
});

test("a query becomes a subscription", () => {
  assert.equal(subscribeTo("SELECT 1; -- one\n"), "SUBSCRIBE (\nSELECT 1\n)");
  assert.equal(subscribeTo("-- all\nsubscribe t;"), "-- all\nsubscribe t");
});

test("positions count code points", () => {
  assert.equal(offsetOf("😀 x", 3), 3);
});

test("numbers sort as in SQL", () => {
  const sorted = ["-Infinity", "-10", "-9", "0.25", "0.5", "9007199254740992", "9007199254740993", "NaN", null];
  assert.deepEqual(
    sorted.toReversed().sort((a, b) => compare(a, b, true)),
    sorted,
  );
});
