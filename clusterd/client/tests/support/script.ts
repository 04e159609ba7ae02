import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";
import { connect, type Client, type Options } from "../../src/index";
import type { CallRequest, Reply, Request } from "../../src/protocol";

/** A client whose server and clock the test plays, for sequences that a real node produces only by chance. */
export class Script {
  readonly client: Client;
  readonly sockets: ScriptedSocket[] = [];
  readonly calls: { request: CallRequest; respond: (response: Response) => void; lose: (error: Error) => void }[] = [];

  constructor(
    private readonly context: TestContext,
    options: Partial<Options> = {},
  ) {
    const { sockets } = this;
    const original = WebSocket;
    class RecordedSocket extends ScriptedSocket {
      constructor() {
        super();
        sockets.push(this);
      }
    }
    Object.assign(globalThis, { WebSocket: RecordedSocket });
    context.mock.method(globalThis, "fetch", (_url: URL, { body }: { body: string }) => {
      return new Promise((respond, lose) =>
        this.calls.push({ request: JSON.parse(body) as CallRequest, respond, lose }),
      );
    });
    context.mock.timers.enable({ apis: ["setTimeout", "Date"] });
    this.client = connect({ url: "ws://127.0.0.1/live", ...options });
    context.after(() => {
      this.client.close();
      globalThis.WebSocket = original;
    });
  }

  get socket() {
    return this.sockets.at(-1) ?? assert.fail("the client has opened no socket");
  }

  /** Advances the clock, and lets the client react. */
  async pass(ms = 0) {
    this.context.mock.timers.tick(ms);
    await setImmediate();
  }

  /** Answers the login of the newest socket. */
  async accept(answer: Reply = { type: "ready" }) {
    await this.pass();
    this.socket.readyState = ScriptedSocket.OPEN;
    this.socket.onopen?.();
    await this.reply(answer);
  }

  async reply(...replies: (Reply | Reply[])[]) {
    for (const reply of replies.flat()) this.socket.onmessage?.({ data: JSON.stringify(reply) });
    await this.pass();
  }

  /** Answers the newest call. */
  async respond(response: Response) {
    await this.pass();
    (this.calls.at(-1) ?? assert.fail("the client has made no call")).respond(response);
    await this.pass();
  }

  async reconnect() {
    this.socket.onclose?.();
    await this.pass(10_000);
    await this.accept();
  }

  sent<T extends Request["type"]>(type: T) {
    return this.socket.sent.filter((request): request is Extract<Request, { type: T }> => request.type === type);
  }
}

class ScriptedSocket {
  static readonly OPEN = 1;
  readonly sent: Request[] = [];
  readyState = 0;
  onopen?: () => void;
  onclose?: () => void;
  onmessage?: (event: { data: string }) => void;

  send(text: string) {
    this.sent.push(JSON.parse(text) as Request);
  }

  close() {
    this.readyState = 3;
  }
}

/** Of a text such as `-a +b`, or with sort keys `-a@1 +a@2`. */
export function changes(id: number, text: string): Reply {
  const list = text.split(" ").map((word) => {
    const [value = "", key] = word.slice(1).split("@");
    return { diff: word.startsWith("-") ? -1 : 1, row: [value], key };
  });
  return { type: "changes", id, changes: list };
}

export function start(id: number, text: string, resumed = false): Reply[] {
  const columns = [{ name: "v", type: "text" }];
  return [{ type: "start", id, columns, order: [], resumed, token: `token${id}` }, changes(id, text)];
}

export const progress = (time: number, synced?: number[]): Reply => ({
  type: "progress",
  timestamp: `${time}`,
  synced,
});

export function failure(id: number | undefined, code: string, retry_ms?: number): Reply {
  return { type: "failure", id, error: { code, message: code }, retry_ms };
}

export function answer(value: string): Response {
  return Response.json({ results: [{ columns: [{ name: "n", type: "integer" }], rows: [[value]] }] });
}

export function refusal(code: string, status = 400, headers: HeadersInit = {}): Response {
  return Response.json({ error: { code, message: code } }, { status, headers });
}
