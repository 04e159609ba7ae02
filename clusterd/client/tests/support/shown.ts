import type { Subscription } from "../../src/index";

/** The results in one line, such as `live a,1 b,2 | failed 42501`. */
export function shown(...subscriptions: Pick<Subscription<object>, "result">[]): string {
  const texts = subscriptions.map(({ result: { status, rows, error } }) => {
    const details = rows.map((row) => Object.values(row).join());
    return [status, ...(status === "failed" ? [error?.code] : []), ...details].join(" ");
  });
  return texts.join(" | ");
}
