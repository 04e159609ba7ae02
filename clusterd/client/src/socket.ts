import { CONNECTION_FAILURE, LiveError } from "./error.js";
import { currentToken, type Options } from "./options.js";
import type { Reply, Request } from "./protocol.js";

/** A balancer may hold a handshake for a node that does not answer. */
const HANDSHAKE_MS_MAX = 10_000;
/** Twice the time after which a node sends a heartbeat. */
const SILENCE_MS_MAX = 20_000;
const RENEWAL_MS_MIN = 500;
/** A timer with a longer delay fires at once. */
const TIMER_MS_MAX = 2 ** 31 - 1;

export interface SocketListener {
  onReply(reply: Reply): void;
  /** The socket has ended for a reason that may pass. */
  onLost(error: LiveError, retryMs: number): void;
  /** The socket has ended because the server does not accept the login. */
  onRefused(error: LiveError): void;
}

/** One WebSocket. It logs in, renews its token, and notices a node that falls silent without closing the connection. */
export class Socket {
  readonly #options: Options;
  readonly #listener: SocketListener;
  #phase: "connecting" | "ready" | "closed" = "connecting";
  #socket?: WebSocket;
  #deadline?: ReturnType<typeof setTimeout>;
  #renewal?: ReturnType<typeof setTimeout>;

  constructor(options: Options, listener: SocketListener) {
    this.#options = options;
    this.#listener = listener;
    this.#open().catch((cause: unknown) => this.#lose(`could not connect: ${String(cause)}`, { cause }));
  }

  get isReady() {
    return this.#phase === "ready";
  }

  send(request: Request) {
    if (this.#socket?.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(request));
  }

  close() {
    this.#phase = "closed";
    clearTimeout(this.#deadline);
    clearTimeout(this.#renewal);
    this.#socket?.close();
  }

  async #open() {
    this.#setDeadline(SILENCE_MS_MAX, "the token function does not return");
    const token = await currentToken(this.#options);
    if (this.#phase === "closed") return;
    this.#setDeadline(HANDSHAKE_MS_MAX);
    this.#socket = new WebSocket(this.#options.url);
    this.#socket.onopen = () => {
      this.#setDeadline(SILENCE_MS_MAX);
      this.send({ type: "auth", token, database: this.#options.database });
    };
    // Node.js reports a failed handshake only as an error.
    this.#socket.onclose = this.#socket.onerror = () => this.#lose("there is no connection to the server");
    this.#socket.onmessage = ({ data }: MessageEvent<string>) => {
      try {
        if (this.#phase !== "closed") this.#receive(JSON.parse(data) as Reply);
      } catch (cause) {
        // Without this message, the later results of the socket would be wrong.
        this.#lose("the server has sent an invalid message", { cause });
      }
    };
  }

  #receive(reply: Reply) {
    this.#setDeadline(SILENCE_MS_MAX);
    if (reply.type === "failure" && reply.id === undefined) {
      // When a session ends, as at the expiry of its token, the next login may still succeed.
      const isRefusal = reply.retry_ms === undefined && !this.isReady;
      this.close();
      if (isRefusal) this.#listener.onRefused(new LiveError(reply.error));
      else this.#listener.onLost(new LiveError(reply.error), reply.retry_ms ?? 0);
      return;
    }
    if (reply.type === "ready") {
      this.#phase = "ready";
      if (reply.expires_in_ms !== undefined) this.#scheduleRenewal(reply.expires_in_ms);
    }
    this.#listener.onReply(reply);
  }

  /** Each attempt leaves time for further ones: the token function may fail, or return the old token from a cache. */
  #scheduleRenewal(lifetimeMs: number) {
    if (typeof this.#options.token !== "function" || !this.isReady) return;
    const delayMs = Math.min(Math.max(lifetimeMs * (0.5 + Math.random() / 4), RENEWAL_MS_MIN), TIMER_MS_MAX);
    this.#renewal = setTimeout(() => {
      currentToken(this.#options).then(
        (token) => this.send({ type: "auth", token }),
        () => this.#scheduleRenewal(lifetimeMs - delayMs),
      );
    }, delayMs);
  }

  #setDeadline(ms: number, message = "the server does not answer") {
    clearTimeout(this.#deadline);
    this.#deadline = setTimeout(() => this.#lose(message), ms);
  }

  #lose(message: string, options?: { cause: unknown }) {
    if (this.#phase === "closed") return;
    this.close();
    this.#listener.onLost(new LiveError({ code: CONNECTION_FAILURE, message }, options), 0);
  }
}
