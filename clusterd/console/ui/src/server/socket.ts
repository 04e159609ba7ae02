import type { Message, Request, SqlError } from "./protocol";

interface Options {
  database: string | null;
  /** After how long without a message the node counts as gone. It sends a heartbeat every 2 s. */
  silenceMsMax: () => number;
  onMessage: (message: Exclude<Message, { type: "heartbeat" | "closed" }>) => void;
  onLost: (error?: SqlError) => void;
}

/** One WebSocket. It also notices a node that falls silent without closing the connection. */
export class Socket {
  private readonly socket: WebSocket;
  private silence?: number;

  constructor(private readonly options: Options) {
    const url = new URL("/console/socket", location.origin.replace(/^http/, "ws"));
    if (options.database) url.searchParams.set("database", options.database);
    this.socket = new WebSocket(url);
    this.socket.onclose = () => this.lose();
    this.socket.onmessage = ({ data }: MessageEvent<string>) => {
      this.expectMessage();
      const message = JSON.parse(data) as Message;
      if (message.type === "closed") this.lose(message.error);
      else if (message.type !== "heartbeat") options.onMessage(message);
    };
    this.expectMessage();
  }

  send(request: Request) {
    if (this.socket.readyState === WebSocket.OPEN) this.socket.send(JSON.stringify(request));
  }

  close() {
    clearTimeout(this.silence);
    this.socket.onclose = this.socket.onmessage = null;
    this.socket.close();
  }

  private expectMessage() {
    clearTimeout(this.silence);
    this.silence = window.setTimeout(() => this.lose(), this.options.silenceMsMax());
  }

  private lose(error?: SqlError) {
    this.close();
    this.options.onLost(error);
  }
}
