// The client of GET /live and POST /call, whose protocols docs/reference/live.md and calls.md describe.
//
// A `Client` has one `Socket` at a time, and a `Query` for each subscription. A query collects changes in its `RowSet`.
// At a progress message the client has all queries publish a new `Result`, and only then calls their listeners.
//
// It writes only by calling functions. `Mutations` sends them in order through `Calls`, and the `Overlay` of a query
// shows their optimistic updates meanwhile. Mutations are kept in memory, so those that are unsent end with the page.
export type { Param, Parameter } from "./arguments.js";
export { connect, type Client, type Subscription } from "./client.js";
export { LiveError, ResultTooLargeError } from "./error.js";
export type { MutateOptions, Optimistic } from "./functions.js";
export type { Options, ResultLimit, SubscribeOptions } from "./options.js";
export type { Column, ColumnOrder, Json, Value } from "./protocol.js";
export type { Entry, Result, Row } from "./result.js";
export type { TypedRow, TypedValue } from "./values.js";
