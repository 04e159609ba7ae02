// The client against a real node.
import assert from "node:assert/strict";
import { after, before, test, type TestContext } from "node:test";
import { connect, type Options } from "../src/index";
import { Environment } from "./support/environment";
import { jwt, jwtRule } from "./support/jwt";
import { until } from "./support/until";
import { shown } from "./support/shown";

const environment = new Environment();

before(async () => {
  await environment.start(1);
  await environment.run("CREATE ROLE app LOGIN", ...jwtRule(1, "app"));
});
after(() => environment.stop());

function open(context: TestContext, token?: Options["token"]) {
  const client = connect({ url: `${environment.url}live`, token });
  context.after(() => client.close());
  return client;
}

test("rows and their total always agree, and sync shows each write, while connections break", async (context) => {
  await environment.run(
    "CREATE TABLE t (k int PRIMARY KEY, n int)",
    "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM t",
  );
  const received = context.mock.method(JSON, "parse");
  const client = open(context);
  const sql = "SELECT n FROM t ORDER BY n DESC";
  const [rows, total] = [client.subscribe(sql), client.subscribe("TABLE total")];
  const differences = new Set<number>();
  const sum = () => rows.result.rows.reduce((sum, { n }) => sum + Number(n), 0);
  for (const each of [rows, total]) each.listen(() => differences.add(sum() - Number(total.result.rows[0]?.sum ?? 0)));
  for (let step = 1; step <= 30; step++) {
    if (step % 6 === 0) environment.disconnect();
    const write = `INSERT INTO t VALUES (${step % 7}, ${step ** 2 % 13}) ON CONFLICT (k) DO UPDATE SET n = excluded.n`;
    const expected = await environment.run(write, sql);
    await client.sync();
    assert.equal(shown(rows), `live ${expected.join(" ")}`);
  }
  assert.deepEqual([...differences], [0]);
  assert.equal(received.mock.calls.filter((call) => call.arguments[0].includes('"resumed":true')).length, 10);
});

test("rows are sorted as the server sorts them", async (context) => {
  await environment.run("CREATE TYPE mood AS ENUM ('sad', 'glad')");
  const client = open(context);
  for (const [type, values] of Object.entries({
    bigint: "-10,-9,9007199254740993,9007199254740992,-9007199254740993,-9007199254740992",
    numeric: "NaN,1.50,1.5,1.500,0.100000000000000000002,0.1000000000000000000011,-3",
    float8: "Infinity,NaN,-Infinity,1e-7,1e30,0,-0",
    text: 'b,B,a10,a9,a,"",é,😀,ｚ',
    boolean: "t,f",
    mood: "sad,glad",
    jsonb: '10,9,true,"[]"',
    timestamptz: "2024-10-27 02:00:00.5+01,2024-10-27 02:30:00+02,2024-10-27 02:00:00.25+01,2024-10-27 02:00:00+01",
    date: "infinity,0044-03-15 BC,0500-01-01 BC,0099-01-01,200000-01-01,1970-01-01,-infinity",
    interval: "1 mon,25:00:00,1 day,24:00:00,00:00:00.5,00:00:00.25,-00:00:01,-1 years -2 mons +3 days",
  })) {
    for (const direction of ["", "DESC", "NULLS FIRST", "DESC NULLS LAST"]) {
      const from = `FROM unnest('{${values},NULL}'::${type}[]) WITH ORDINALITY AS u (v, i)
        ORDER BY v ${direction}, i DESC`;
      const subscription = client.subscribe(`SELECT i, v ${from}`);
      const [expected] = await Promise.all([environment.run(`SELECT i ${from}`), client.sync()]);
      assert.equal(subscription.result.rows.map(({ i }) => i).join(), expected.join(), from);
    }
  }
});

test("rows have the order of a column that the result lacks", async (context) => {
  await environment.run(
    "CREATE TABLE scores (title text, points int)",
    "INSERT INTO scores VALUES ('a', 1), ('b', 3), ('c', 2), ('b', 0)",
  );
  const client = open(context);
  const titles = client.subscribe("SELECT title FROM scores ORDER BY points DESC");
  await client.sync();
  assert.equal(shown(titles), "live b c a b");
  assert.deepEqual(titles.result.order, []);
  environment.disconnect();
  await environment.run("UPDATE scores SET points = 9 WHERE title = 'a'");
  await client.sync();
  assert.equal(shown(titles), "live a b c b");
});

test("parameters stay values", async (context) => {
  const client = open(context);
  const sql = 'SELECT $1::text AS "__proto__", $2::bigint, $3::float8, $4::bool, $5::int, $6::text';
  const subscription = client.subscribe(sql, ["'); --", 2n ** 62n + 1n, -Infinity, true, null, "😀😀".slice(0, 3)]);
  await client.sync();
  assert.equal(shown(subscription), "live '); --,4611686018427387905,-Infinity,t,,😀\uFFFD");
});

test("a result follows a new column, and loses its rows with the privilege", async (context) => {
  await environment.run("CREATE TABLE notes AS SELECT 1 AS a", "GRANT SELECT ON notes TO app");
  const client = open(context, jwt("ann", 600));
  const [notes, other] = [client.subscribe("SELECT * FROM notes"), client.subscribe("SELECT 7")];
  await client.sync();
  await environment.run("ALTER TABLE notes ADD b int DEFAULT 2");
  await client.sync();
  assert.deepEqual(notes.result.rows, [{ a: "1", b: "2" }]);
  await environment.run("REVOKE SELECT ON notes FROM app");
  await client.sync();
  assert.equal(shown(notes, other), "failed 42501 | live 7");
});

test("large and wrong requests do not end the socket", async (context) => {
  const client = open(context);
  const large = [100_000, 140_000, 100_000].map((n) => client.subscribe("SELECT length($1::text)", ["é".repeat(n)]));
  const wrong = client.subscribe("SELECT nothing");
  await Promise.all(Array.from({ length: 2000 }, () => client.sync()));
  assert.equal(shown(...large, wrong), "live 100000 | failed 54000 | live 100000 | failed 42703");
  assert.equal(wrong.result.error?.position, 8);
});

test("a renewed token keeps its socket, and a fixed one expires", async (context) => {
  const sql = "SELECT current_setting('clusterd.claims')::jsonb ->> 'sub'";
  const first = jwt("ann", 4);
  const tokens = [first];
  const client = open(context, () => tokens.shift() ?? jwt("bob", 10 ** 8));
  const [renewed, fixed] = [client.subscribe(sql), open(context, first).subscribe(sql)];
  const seen: string[] = [];
  renewed.listen(() => seen.push(shown(renewed)));
  await until("the first token has expired", () => shown(fixed) === "failed 28P01");
  await client.sync();
  assert.deepEqual(seen, ["live ann", "live bob"]);
});
