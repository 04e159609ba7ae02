import type { Hello } from "../../server/protocol";

/** Leaves nothing that a shell or a string literal would interpret. */
const encoded = (name: string) =>
  encodeURIComponent(name).replace(/[!'()*]/g, (character) => `%${character.charCodeAt(0).toString(16)}`);

/** How each client connects. */
export function clientExamples(host: string, { user, database, sqlPort }: Hello): Map<string, string> {
  const place = `${host}:${sqlPort}/${encoded(database)}`;
  const url = `postgresql://${encoded(user)}@${place}`;
  const examples = {
    psql: [`psql "${url}"`],
    Python: [
      "import psycopg",
      "",
      `with psycopg.connect("${url}") as conn:`,
      '    print(conn.execute("SELECT version()").fetchone())',
    ],
    "Node.js": [
      'import pg from "pg";',
      "",
      `const client = new pg.Client("${url}");`,
      "await client.connect();",
      'console.log((await client.query("SELECT version()")).rows);',
      "await client.end();",
    ],
    Java: [
      "// With org.postgresql:postgresql",
      `var url = "jdbc:postgresql://${place}?user=${encoded(user)}";`,
      "var conn = java.sql.DriverManager.getConnection(url);",
    ],
    Go: ["// With github.com/jackc/pgx/v5", `conn, err := pgx.Connect(ctx, "${url}")`],
    Rust: [
      "// With the crate postgres",
      `let url = "${url}";`,
      "let mut client = postgres::Client::connect(url, postgres::NoTls)?;",
    ],
  };
  return new Map(Object.entries(examples).map(([name, lines]) => [name, lines.join("\n")]));
}
