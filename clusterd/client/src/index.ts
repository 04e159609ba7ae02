// The client of GET /live, whose protocol docs/reference/live.md describes.
//
// A `Client` has one `Socket` at a time, and a `Query` for each subscription. A query collects changes in its `RowSet`.
// At a progress message the client has all queries publish a new `Result`, and only then calls their listeners.
//
// It does not write: that is POST /sql.
export { connect, type Client, type Subscription } from "./client.js";
export { LiveError, ResultTooLargeError } from "./error.js";
export type { Options, ResultLimit } from "./options.js";
export type { Column, ColumnOrder, Param, Value } from "./protocol.js";
export type { Entry, Result, Row } from "./result.js";
