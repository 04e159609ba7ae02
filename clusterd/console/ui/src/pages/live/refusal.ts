import type { SqlError } from "../../server/protocol";

const NO_QUERY =
  /^SUBSCRIBE \((?:\s|--.*\n)*(insert|update|delete|merge|truncate|create|alter|drop|explain|show|set|begin|copy|grant|revoke)\b/i;
const INNER_AS_OF = /\bas\s+of\b.*\n\)$/is;

/** The server's error is about the SUBSCRIBE around the user's text, which the user has not written. */
export function explained(sql: string, error: SqlError): SqlError {
  if (NO_QUERY.test(sql))
    return { message: "Only a query can be watched.", hint: "Run other statements on the page SQL." };
  if (error.code === "42601" && INNER_AS_OF.test(sql))
    return {
      message: "A watched query cannot have AS OF.",
      hint: "To begin in the past, write SUBSCRIBE (query) AS OF time.",
    };
  return error;
}
