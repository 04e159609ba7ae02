// A program that was written against the client of 0.4.0. It has to compile and pass without changes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, LiveError, ResultTooLargeError } from "@clusterd/client";
import type { Client, Column, ColumnOrder, Entry, Options, Param, Result } from "@clusterd/client";
import type { ResultLimit, Row, Subscription, Value } from "@clusterd/client";
import { useLive } from "@clusterd/client/react";
import { createElement } from "react";
import { renderToString } from "react-dom/server";
import { Environment } from "./support/environment";

interface OldClient {
  subscribe<R = Row>(sql: string, params?: readonly Param[]): Subscription<R>;
  sync(): Promise<void>;
  close(): void;
}

const oldConnect: (options: Options) => OldClient = connect;
const oldUseLive: <R = Row>(client: Client, sql: string, params?: readonly Param[]) => Result<R> = useLive;
const scalars = (params: Param[]): (string | number | bigint | boolean | null)[] => params;
const texts = (rows: readonly Row[]): readonly Record<string, string | null>[] => rows;

test("a program for 0.4.0 gets text, distinct entries and their differences", async (context) => {
  const environment = new Environment();
  context.after(() => environment.stop());
  await environment.start(1);
  await environment.run("CREATE TABLE t (done bool, n int)", "INSERT INTO t VALUES (false, 1), (true, 2), (false, 3)");
  const resultLimit: ResultLimit = { rows: 5, characters: 100 };
  const client: Client = connect({ url: `${environment.url}live`, database: "clusterd", resultLimit });
  context.after(() => client.close());

  const numbers = client.subscribe("SELECT n, done FROM t WHERE n < $1 ORDER BY n DESC", scalars([3n]));
  const flags: ReturnType<Client["subscribe"]> = client.subscribe<{ done: string }>("SELECT done FROM t ORDER BY n");
  const large = client.subscribe("SELECT generate_series(1, 6)");
  const copies = new Map<string, number>();
  flags.listen(({ changes }) => {
    for (const change of changes) copies.set(change.key, (copies.get(change.key) ?? 0) + change.copies);
  });
  await client.sync();
  assert.deepEqual(texts(numbers.result.rows), [
    { n: "2", done: "t" },
    { n: "1", done: "f" },
  ]);
  const columns: Column[] = [
    { name: "n", type: "integer" },
    { name: "done", type: "boolean" },
  ];
  const order: ColumnOrder[] = [{ column: 0, desc: true, nulls_last: false }];
  assert.deepEqual([numbers.result.columns, numbers.result.order], [columns, order]);
  assert.ok(large.result.error instanceof ResultTooLargeError && large.result.error instanceof LiveError);

  await environment.run("INSERT INTO t VALUES (false, 0)");
  await client.sync();
  const entry = (value: Value, copies: number): Entry => ({ key: JSON.stringify([value]), values: [value], copies });
  assert.deepEqual(flags.result.entries, [entry("f", 3), entry("t", 1)]);
  assert.deepEqual(flags.result.changes, [entry("f", 1)]);
  assert.deepEqual([...copies.values()].sort(), [1, 3]);

  const Status = () => oldUseLive(client, "SELECT 1").status + String(texts(useLive(client, "SELECT 2").rows).length);
  assert.equal(renderToString(createElement(Status)), "loading0");
  oldConnect({ url: `${environment.url}live`, token: () => Promise.resolve("") }).close();
});
