import { connect } from "@clusterd/client";

export type Database = ReturnType<typeof openDatabase>;

export function openDatabase(origin: string, token: () => Promise<string>) {
  const client = connect({ url: `${origin}/live`, token });

  /** Resolves when the page's results include the write. */
  async function write(query: string, params: string[]) {
    const response = await fetch(`${origin}/sql`, {
      method: "POST",
      headers: { authorization: `Bearer ${await token()}`, "content-type": "application/json" },
      body: JSON.stringify({ query, params }),
    });
    if (!response.ok) throw new Error(await reason(response));
    await client.sync();
  }

  return { client, write };
}

async function reason(response: Response) {
  if (!response.headers.get("content-type")?.includes("json")) return `the server answers ${response.status}`;
  return ((await response.json()) as { error: { message: string } }).error.message;
}
