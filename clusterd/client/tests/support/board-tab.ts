import type { Origins } from "../../example/config";
import { Tab, type launch } from "./tab";

/** What a page has shown after one change of its DOM. */
interface Frame {
  atMs: number;
  titles: string[];
  /** For each title, the position of its stage. */
  stages: number[];
  /** Whether the total of each stage is that of its cards. */
  isConsistent: boolean;
  hasAlert: boolean;
  isStale: boolean;
}

interface Recording {
  frames: Frame[];
  submittedAtMs: number;
  /** Whether "Reconnecting" has ever become visible. */
  hasShownNotice: boolean;
}

declare const recording: Recording;

/** The example's page of one user. */
export class BoardTab extends Tab {
  static async signIn(browser: Awaited<ReturnType<typeof launch>>, origins: Origins, user: string) {
    const context = await browser.newContext({ ignoreHTTPSErrors: true });
    const tab = new BoardTab(await context.newPage(), origins.site, [origins.issuer, origins.database]);
    await tab.page.addInitScript(record);
    await tab.page.goto(origins.site, { waitUntil: "commit" });
    await tab.click(user);
    await tab.region("To do").waitFor();
    return tab;
  }

  async add(title: string, points = 1) {
    await this.page.getByLabel("Points").fill(String(points));
    await this.page.getByLabel("Title").fill(title);
    await this.page.keyboard.press("Enter");
  }

  /** Waits until each mutation of the page has been rejected, or its commit shows. */
  async saved() {
    await this.page.locator(".stages[aria-busy=false]").waitFor();
  }

  card(title: string) {
    return this.page.locator("article", { hasText: title });
  }

  recording() {
    return this.page.evaluate(() => recording);
  }
}

/** Runs in the page, so that it misses no state and its times do not include the test's own delays. */
function record() {
  const recording: Recording = { frames: [], submittedAtMs: 0, hasShownNotice: false };
  Object.assign(window, { recording });
  addEventListener("submit", () => (recording.submittedAtMs = Date.now()), { capture: true });
  addEventListener("animationend", () => (recording.hasShownNotice = true));
  new MutationObserver(() => {
    const isConsistent = [...document.querySelectorAll("section")].every((stage) => {
      const points = Array.from(stage.querySelectorAll("article small"), ({ textContent }) => parseInt(textContent));
      const total = stage.querySelector("h2")?.textContent.match(/\d+/g);
      return total?.join() === [points.length, points.reduce((a, b) => a + b, 0)].join();
    });
    recording.frames.push({
      atMs: Date.now(),
      titles: Array.from(document.querySelectorAll("h3"), ({ textContent }) => textContent),
      stages: [...document.querySelectorAll("section")].flatMap((stage, at) =>
        Array.from(stage.querySelectorAll("h3"), () => at),
      ),
      isConsistent,
      hasAlert: document.querySelector("[role=alert]") !== null,
      isStale: document.querySelector("[role=status]") !== null,
    });
  }).observe(document, { subtree: true, childList: true, characterData: true });
}
