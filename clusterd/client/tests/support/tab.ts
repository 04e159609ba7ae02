import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { chromium, type Browser, type Locator, type Page, type WebSocket } from "playwright-core";
import { DEADLINE_MS, until } from "./until";

/** The browser resolves no name, except that `hostName` is loopback. */
export function launch(hostName?: string): Promise<Browser> {
  const executablePath = process.env.PATH?.split(delimiter)
    .map((folder) => join(folder, "chromium"))
    .find(existsSync);
  if (!executablePath) throw new Error("chromium is not on PATH");
  const args = [
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    `--host-resolver-rules=${hostName ? `MAP ${hostName} 127.0.0.1, ` : ""}MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`,
  ];
  return chromium.launch({ executablePath, args });
}

/** A page as its user sees it, with its requests and errors. */
export class Tab {
  /** Errors in the browser's console, dialogs, and requests to other servers. */
  readonly faults: string[] = [];
  readonly sent: { path: string; message: string }[] = [];
  readonly received: string[] = [];
  readonly sockets = new Set<WebSocket>();
  private answer?: boolean;

  constructor(
    readonly page: Page,
    protected readonly url: string,
    otherServers: string[] = [],
  ) {
    const hosts = [url, ...otherServers].map((address) => new URL(address).host);
    const checkHost = (address: string) => {
      if (!hosts.includes(new URL(address.replace(/^blob:/, "")).host)) this.faults.push(`request to ${address}`);
    };
    page.setDefaultTimeout(DEADLINE_MS);
    page.on("console", (message) => message.type() === "error" && this.faults.push(message.text()));
    page.on("pageerror", (error) => this.faults.push(error.stack ?? error.message));
    page.on("dialog", (dialog) => {
      if (this.answer === undefined) this.faults.push(`dialog: ${dialog.message()}`);
      void (this.answer ? dialog.accept() : dialog.dismiss());
      this.answer = undefined;
    });
    page.on("request", (request) => checkHost(request.url()));
    page.on("websocket", (socket) => {
      checkHost(socket.url());
      const path = new URL(socket.url()).pathname;
      this.sockets.add(socket);
      socket.on("close", () => this.sockets.delete(socket));
      socket.on("framesent", ({ payload }) => this.sent.push({ path, message: String(payload) }));
      socket.on("framereceived", ({ payload }) => this.received.push(String(payload)));
    });
  }

  region(name: string) {
    return this.page.locator(`section[aria-label="${name}"]`);
  }

  async click(name: string | RegExp, within: Locator | Page = this.page) {
    await within.getByRole("button", { name, exact: true }).click();
  }

  /** Waits for a text in a region or element. Returns the milliseconds that this took. */
  async sees(text: string | RegExp, place: string | Locator = this.page.locator("main")): Promise<number> {
    const locator = typeof place === "string" ? this.region(place) : place;
    try {
      return await until(`the page shows ${String(text)}`, async () => {
        const shown = (await locator.allInnerTexts()).join(" ").replace(/\s+/g, " ");
        return typeof text === "string" ? shown.includes(text) : text.test(shown);
      });
    } catch (cause) {
      throw new Error(`the page shows:\n${(await this.page.locator("body").innerText()).slice(0, 2000)}`, { cause });
    }
  }

  /** Presses Back, and answers the question that this must raise. */
  async goBack(answer: boolean) {
    this.answer = answer;
    await Promise.all([this.page.waitForEvent("dialog"), this.page.evaluate(() => history.back())]);
  }

  /** A headless browser never hides a tab, so this does what the browser would. */
  async setHidden(hidden: boolean) {
    await this.page.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, hidden);
  }
}
