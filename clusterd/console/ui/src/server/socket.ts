import { SILENCE_MS, type Patience } from "./patience";
import type { Message, Request, SqlError } from "./protocol";

interface Options {
  database: string | null;
  patience: Patience;
  isPinned: () => boolean;
  onMessage: (message: Exclude<Message, { type: "heartbeat" | "closed" }>) => void;
  onLost: (error?: SqlError) => void;
}

/** One WebSocket. It also notices a node that falls silent without closing the connection. */
export class Socket {
  private readonly socket: WebSocket;
  private silence: number;
  private heardAtMs = performance.now();

  constructor(private readonly options: Options) {
    const url = new URL("/console/socket", location.origin.replace(/^http/, "ws"));
    if (options.database) url.searchParams.set("database", options.database);
    this.socket = new WebSocket(url);
    this.socket.onclose = () => this.lose();
    this.socket.onmessage = ({ data }: MessageEvent<string>) => {
      this.heard();
      const message = JSON.parse(data) as Message;
      if (message.type === "closed") this.lose(message.error);
      else if (message.type !== "heartbeat") options.onMessage(message);
    };
    // The greeting is small, so a slow link is no excuse.
    this.silence = window.setTimeout(() => this.lose(), SILENCE_MS);
  }

  send(request: Request) {
    if (this.socket.readyState === WebSocket.OPEN) this.socket.send(JSON.stringify(request));
  }

  close() {
    clearTimeout(this.silence);
    this.socket.onclose = this.socket.onmessage = null;
    this.socket.close();
  }

  private heard() {
    const { patience, isPinned } = this.options;
    const nowMs = performance.now();
    patience.heard(nowMs - this.heardAtMs, nowMs);
    this.heardAtMs = nowMs;
    clearTimeout(this.silence);
    this.silence = window.setTimeout(() => {
      patience.gaveUp(performance.now());
      this.lose();
    }, patience.limitMs(isPinned()));
  }

  private lose(error?: SqlError) {
    this.close();
    this.options.onLost(error);
  }
}
