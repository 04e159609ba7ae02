import assert from "node:assert/strict";
import { after, before, test, type TestContext } from "node:test";
import type { Browser } from "playwright-core";
import { Environment } from "./environment";
import { launch, Tab } from "./tab";

const LOG_LINES = 60;

export const environment = new Environment();
let browser: Browser | undefined;

before(async () => {
  browser = await launch();
  await environment.start();
});

after(async () => {
  await browser?.close();
  environment.stop();
});

/** A test with a browser profile of its own. Any error in the browser's console or foreign request fails it. */
export function scenario(name: string, body: (tab: Tab, context: TestContext) => Promise<void>) {
  test(name, async (context) => {
    assert.ok(browser);
    const tab = new Tab(await browser.newPage(), environment.url);
    try {
      await body(tab, context);
      assert.deepEqual(tab.faults, []);
    } catch (error) {
      for (const { id, log } of environment.nodes)
        context.diagnostic(`the log of node ${id} ends with:\n${log.split("\n").slice(-LOG_LINES).join("\n")}`);
      throw error;
    } finally {
      await tab.page.close();
      for (const fault of tab.faults) context.diagnostic(fault);
    }
  });
}
