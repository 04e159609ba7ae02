import { createHmac } from "node:crypto";

const SECRET = "a secret that only these tests use";

/** The statements that let the tokens of `jwt` log in. With a schema, they can only call its functions. */
export function jwtRule(number: number, role: string, schema?: string) {
  return [
    `CREATE SECRET signing_key AS '${SECRET}'`,
    `CREATE AUTHENTICATION RULE ${number} FOR ROLE ${role} IN DATABASE clusterd
      METHOD JWT (ISSUER 'tests', AUDIENCE 'app', KEY SECRET signing_key${schema ? `, FUNCTIONS IN (${schema})` : ""})`,
  ];
}

export function jwt(sub: string, seconds: number, otherClaims = {}) {
  const claims = { iss: "tests", aud: "app", sub, exp: Math.ceil(Date.now() / 1000) + seconds, ...otherClaims };
  const text = [{ alg: "HS256" }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
  return `${text}.${createHmac("sha256", SECRET).update(text).digest("base64url")}`;
}
