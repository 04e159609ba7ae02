// Typed values and calls by name, against a real node.
import assert from "node:assert/strict";
import { after, before, test, type TestContext } from "node:test";
import { connect, type Client, type Parameter } from "../src/index";
import { Environment } from "./support/environment";
import { jwt, jwtRule } from "./support/jwt";
import { shown } from "./support/shown";

interface Functions {
  notes: { args: { newest?: number }; row: { body: string } };
  add_note: { args: { body: string }; row: { add_note: number } };
}

const TEXTS = ["", "NULL", null, 'a "b" \\ {c}, d', " é\n😀"];
const DATES = ["2024-10-27T00:30:00.123Z", "1800-01-01Z", "-000043-03-15T00:00Z", "+012020-01-01T00:00Z", 8.64e15];
/** For each type, values that come back as they were sent. */
const VALUES: Record<string, Parameter[]> = {
  boolean: [false, true, null],
  smallint: [-1],
  integer: [2 ** 31 - 1],
  oid: [2 ** 32 - 1],
  real: [0.5],
  float8: [1e-7, NaN, -Infinity],
  bigint: [2n ** 62n + 1n],
  numeric: ["0.100000000000000000002"],
  "timestamptz(3)": DATES.map((date) => new Date(date)),
  timestamp: ["2024-10-27 02:30:00"],
  date: ["2024-10-27"],
  text: TEXTS,
  mood: ["glad"],
};

const environment = new Environment();

before(async () => {
  await environment.start(1);
  await environment.run(
    "CREATE ROLE app LOGIN",
    "ALTER DATABASE clusterd SET TimeZone = 'Europe/Amsterdam'",
    "CREATE TYPE mood AS ENUM ('sad', 'glad')",
    "CREATE TABLE notes (id serial PRIMARY KEY, body text CHECK (body <> ''))",
    "CREATE SCHEMA api",
    `CREATE FUNCTION api.notes(newest int DEFAULT 9) RETURNS TABLE (body text) STABLE LANGUAGE sql
      AS 'SELECT body FROM notes ORDER BY id DESC LIMIT newest'`,
    `CREATE FUNCTION api.add_note(body text) RETURNS int LANGUAGE sql
      AS 'INSERT INTO notes (body) VALUES (body) RETURNING id'`,
    "GRANT USAGE ON SCHEMA api TO app",
    "GRANT ALL ON notes, notes_id_seq TO app",
    ...jwtRule(1, "app", "api"),
  );
});
after(() => environment.stop());

function closing<C extends Pick<Client, "close">>(context: TestContext, client: C) {
  context.after(() => client.close());
  return client;
}

const asSuperuser = (context: TestContext) => closing(context, connect({ url: `${environment.url}live` }));
const asAnn = (context: TestContext) =>
  closing(context, connect<Functions>({ url: `${environment.url}live`, token: () => jwt("ann", 600) }));

test("values and arrays come back typed from queries, subscriptions to functions and calls", async (context) => {
  const client = asSuperuser(context);
  for (const [at, [type, values]] of Object.entries(VALUES).entries()) {
    const [one = null] = values;
    const expected = { one, list: values, grid: [values, values], empty: [] };
    await environment.run(`
      CREATE FUNCTION echo_${at}(INOUT one ${type}, INOUT list ${type}[], INOUT grid ${type}[], INOUT empty ${type}[])
      STABLE LANGUAGE sql AS 'SELECT $1, $2, $3, $4'`);
    const sql = `SELECT $1::${type} AS one, $2::${type}[] AS list, $3::${type}[] AS grid, $4::${type}[] AS empty`;
    const query = client.subscribe(sql, Object.values(expected), { typed: true });
    const watched = client.watch(`echo_${at}`, expected);
    const [called] = await Promise.all([client.call(`echo_${at}`, Object.values(expected)), client.sync()]);
    for (const rows of [query.result.rows, watched.result.rows, called]) assert.deepEqual(rows, [expected], type);
  }
});

test("JSON is taken and returned as it is", async (context) => {
  const client = asSuperuser(context);
  await environment.run("CREATE FUNCTION echo(INOUT a json, INOUT b jsonb[]) LANGUAGE sql AS 'SELECT $1, $2'");
  for (const value of ["text", 1.5, false, [1, [null]], { list: TEXTS }])
    assert.deepEqual(await client.call("echo", { a: value, b: [value] }), [{ a: value, b: [value] }]);
});

test("the same query is text without the option, and a Date has whole milliseconds", async (context) => {
  const client = asSuperuser(context);
  const sql = "SELECT false AS no, '[0:1]={1,2}'::int[] AS list, '1969-12-31 23:59:59.9996Z'::timestamptz AS at";
  const [text, typed] = [client.subscribe(sql), client.subscribe(sql, [], { typed: true })];
  await client.sync();
  assert.deepEqual(text.result.rows, [{ no: "f", list: "[0:1]={1,2}", at: "1970-01-01 00:59:59.9996+01" }]);
  assert.deepEqual(typed.result.rows, [{ no: false, list: [1, 2], at: new Date(-1) }]);
});

test("mutations whose answers are lost take effect once, in order, and show once", async (context) => {
  const send = fetch;
  let attempts = 0;
  context.mock.method(globalThis, "fetch", async (...request: Parameters<typeof fetch>) => {
    const response = await send(...request);
    if (++attempts % 2 === 1) throw new TypeError("the answer is lost");
    return response;
  });
  const client = asAnn(context);
  const notes = client.watch("notes", { newest: undefined });
  await client.sync();
  const seen = new Set<string>();
  notes.listen(({ rows }) => seen.add(rows.map(({ body }) => body).join()));
  const add = (body: string) =>
    client.mutate("add_note", { body }, { optimistic: { notes: (rows) => [{ body }, ...rows] } });
  await Promise.all([add("b"), assert.rejects(add(""), { code: "23514" }), add("a"), add("c")]);
  assert.deepEqual([...seen], ["c,a,,b", "c,a,b"]);
  assert.equal(attempts, 8);
  assert.deepEqual(await environment.run("SELECT body FROM notes ORDER BY id"), [["b"], ["a"], ["c"]]);
});

test("wrong names and arguments are errors of the compiler and of the server", async (context) => {
  const client = asAnn(context);
  // @ts-expect-error: the function is unknown.
  await assert.rejects(client.call("version", {}), { code: "42883" });
  // @ts-expect-error: the argument is missing.
  await assert.rejects(client.mutate("add_note", {}), { code: "22023" });
  // @ts-expect-error: the argument has another type.
  const mistyped = client.watch("notes", { newest: true });
  // @ts-expect-error: the update makes rows of another type.
  const wrongUpdate = client.mutate("add_note", { body: "" }, { optimistic: { notes: () => [{ body: 1 }] } });
  await assert.rejects(wrongUpdate, { code: "23514" });
  const query = client.subscribe("SELECT 1");
  await client.sync();
  assert.equal(shown(mistyped, query), "failed 22023 | failed 42501");
});
