export const HOST = "127.0.0.1";
/** The page's client id at the issuer, and the audience of its tokens. */
export const APPLICATION = "board";

/** The origins of the example's three servers. */
export interface Origins {
  site: string;
  issuer: string;
  database: string;
}
