export interface Options {
  /**
   * The address of GET /live, such as `wss://db.example.com/live`. In a page it may be relative. Calls go to the same
   * address with `call` as the last segment of its path.
   */
  url: string;
  /** A JWT or an access token. A function is called for each connection and call, and again before a JWT expires. */
  token?: string | (() => string | Promise<string>);
  database?: string;
  /** A subscription with a larger result fails, without receiving the rest of it. */
  resultLimit?: ResultLimit;
}

export interface ResultLimit {
  /** Equal rows count once, unless ORDER BY tells them apart. */
  rows: number;
  /** The length of all values together. */
  characters: number;
}

export interface SubscribeOptions {
  /** Gives `rows` booleans, numbers, bigints, Dates, JSON and arrays in place of text. */
  typed?: boolean;
}

export async function currentToken({ token }: Options): Promise<string | undefined> {
  if (typeof token !== "function") return token;
  // Without a token, a node that trusts its clients would log in its superuser.
  const value: unknown = await token();
  if (typeof value !== "string") throw new TypeError("the token function has returned no string");
  return value;
}
