import { readFileSync } from "node:fs";
import { join } from "node:path";
import { APPLICATION, type Origins } from "./config";

/** Creates the board's objects as the superuser, and lets the users of the issuer call its functions. */
export async function setUp({ database, issuer }: Origins, password: string) {
  const files = ["schema.sql", "api.sql", "sample.sql"].map((name) =>
    readFileSync(join(import.meta.dirname, name), "utf8"),
  );
  const rule = `create authentication rule 100 for role board_user in database clusterd
    method jwt (issuer '${issuer}', audience '${APPLICATION}', functions in (api))`;
  for (const query of [...files, rule]) {
    const response = await fetch(`${database}/sql`, {
      method: "POST",
      headers: { authorization: `Basic ${btoa(`clusterd:${password}`)}`, "content-type": "application/json" },
      body: JSON.stringify({ query }),
    });
    if (!response.ok) throw new Error(`the setup has failed: ${await response.text()}`);
  }
}
