import { load } from "../lib/storage";
import { Store } from "../lib/store";
import { Patience } from "./patience";
import { NOT_SIGNED_IN, sizeError } from "./protocol";
import type { Answer, CallRequest, Hello, SqlError, StreamRequest } from "./protocol";
import { Socket } from "./socket";

const RETRY_MS_MAX = 3000;

export interface Status {
  phase: "connecting" | "open" | "lost" | "paused" | "unauthenticated";
  /** Of the latest socket; it stays while there is none. */
  hello?: Hello;
  error?: SqlError;
}

/** The cookie names no database, and its role may have no access to the default one. */
function databaseOfSignIn() {
  const stored = load("database");
  return typeof stored === "string" ? stored : null;
}

type Listener = (answer: Answer) => void;

interface Stream {
  request: StreamRequest;
  listener: Listener;
  id?: number;
}

/**
 * The tab's one connection. When its socket is lost it opens another, which a balancer gives to any node, and starts
 * the streams again. A hidden tab has no streams, and no socket unless that is pinned.
 */
class Connection {
  readonly status = new Store<Status>({ phase: "connecting" });
  private readonly streams = new Set<Stream>();
  private readonly calls = new Map<number, Listener>();
  private readonly patience = new Patience();
  private socket?: Socket;
  private database?: string | null;
  private pinned = false;
  private lastId = 0;
  private failures = 0;
  private retry?: number;

  constructor() {
    document.addEventListener("visibilitychange", () => this.reconcile());
  }

  /** Connects to a database; null is the one of the sign-in. */
  select(database: string | null) {
    if (database === this.database) return;
    this.database = database;
    this.reset("connecting");
  }

  /** Forgets the role and the database of the last socket. */
  reset(phase: "connecting" | "unauthenticated") {
    this.drop({ phase, hello: undefined, error: undefined });
    this.reconcile();
  }

  /** A pinned socket has a session with something to lose, and is kept as long as its node answers. */
  pin(pinned: boolean) {
    this.pinned = pinned;
    if (this.isOpen) this.reconcile();
  }

  /** Returns the function that stops the stream. */
  stream(request: StreamRequest, listener: Listener): () => void {
    const stream = { request, listener };
    this.streams.add(stream);
    if (this.isOpen) this.reconcile();
    return () => {
      this.streams.delete(stream);
      this.stop(stream);
    };
  }

  /** Returns why it was not sent, if so. Otherwise a run ends with `done`, even if the socket is lost. */
  call(request: CallRequest, listener: Listener): SqlError | undefined {
    const refusal = this.isOpen ? sizeError(request.sql) : { message: "No node is connected, so nothing was run." };
    if (refusal) return refusal;
    const id = ++this.lastId;
    this.calls.set(id, (answer) => {
      if (request.type === "query" || answer.type === "done") this.calls.delete(id);
      listener(answer);
    });
    this.socket?.send({ ...request, id });
    return undefined;
  }

  cancel() {
    this.socket?.send({ type: "cancel" });
  }

  /** Does nothing if that would lose something. */
  tryAnotherNode() {
    if (!this.isOpen || this.isNeeded) return;
    this.drop({ phase: "connecting" });
    this.reconcile();
  }

  private get isNeeded() {
    return this.pinned || this.calls.size > 0;
  }

  private get isOpen() {
    return this.status.value.phase === "open";
  }

  private reconcile() {
    if (this.status.value.phase === "unauthenticated") return;
    if (document.hidden) {
      if (this.isNeeded) for (const stream of this.streams) this.stop(stream);
      else this.drop({ phase: "paused" });
    } else if (this.isOpen) {
      for (const stream of this.streams) this.start(stream);
    } else {
      this.socket ??= new Socket({
        database: this.database ?? databaseOfSignIn(),
        patience: this.patience,
        isPinned: () => this.pinned,
        onMessage: (message) => (message.type === "hello" ? this.opened(message) : this.answered(message.id, message)),
        onLost: (error) => this.lost(error),
      });
    }
  }

  private start(stream: Stream) {
    if (stream.id !== undefined) return;
    stream.id = ++this.lastId;
    this.socket?.send({ ...stream.request, id: stream.id });
  }

  private stop(stream: Stream) {
    if (stream.id !== undefined) this.socket?.send({ type: "stop", id: stream.id });
    stream.id = undefined;
  }

  private opened(hello: Hello) {
    this.database = hello.database;
    this.status.set({ phase: "open", hello });
    this.reconcile();
  }

  private answered(id: number, answer: Answer) {
    this.failures = 0;
    this.calls.get(id)?.(answer);
    for (const stream of this.streams) if (stream.id === id) stream.listener(answer);
    if (document.hidden) this.reconcile();
  }

  private lost(error?: SqlError) {
    this.drop({ phase: error?.code === NOT_SIGNED_IN ? "unauthenticated" : "lost", error });
    // The jitter keeps the consoles of a failed node from arriving at the next one together.
    const delayMs = Math.min(100 * 2 ** this.failures++, RETRY_MS_MAX) * (0.5 + Math.random() / 2);
    this.retry = window.setTimeout(() => this.reconcile(), delayMs);
  }

  private drop(status: Partial<Status>) {
    clearTimeout(this.retry);
    this.socket?.close();
    this.socket = undefined;
    for (const stream of this.streams) this.stop(stream);
    this.status.patch(status);
    const error = { message: "The connection ended while the statement ran. It may or may not have taken effect." };
    for (const listener of this.calls.values()) listener({ type: "error", error });
    for (const listener of this.calls.values()) listener({ type: "done", transaction: "idle" });
  }
}

export const connection = new Connection();

/** Runs one statement in a session of its own. Resolves to its error, if any. */
export function execute(sql: string, params: string[] = []): Promise<SqlError | undefined> {
  return new Promise((resolve) => {
    const refusal = connection.call({ type: "query", sql, params }, (answer) =>
      resolve(answer.type === "error" ? answer.error : undefined),
    );
    if (refusal) resolve(refusal);
  });
}
