export interface Options {
  /** The address of GET /live, such as `wss://db.example.com/live`. In a page it may be relative. */
  url: string;
  /** A JWT or an access token. A function is called for each connection, and again before a JWT expires. */
  token?: string | (() => string | Promise<string>);
  database?: string;
  /** A subscription with a larger result fails, without receiving the rest of it. */
  resultLimit?: ResultLimit;
}

export interface ResultLimit {
  /** Equal rows count once. */
  rows: number;
  /** The length of all values together. */
  characters: number;
}
