import assert from "node:assert/strict";
import type { Server } from "node:http";
import { after, before, test, type TestContext } from "node:test";
import { Environment, freePort } from "../../../../client/tests/support/environment";
import { launch } from "../../../../client/tests/support/tab";
import { startProxy } from "../../tools/proxy";
import { Tab } from "./tab";

const LOG_LINES = 60;

export const environment = new Environment();
let browser: Awaited<ReturnType<typeof launch>> | undefined;
let proxy: Server | undefined;

before(async () => {
  browser = await launch();
  await environment.start();
  if (process.env.CONSOLE_PROXY) {
    const url = new URL(environment.url);
    const port = await freePort();
    proxy = await startProxy(port, Number(url.port));
    url.port = String(port);
    environment.url = url.href;
  }
});

after(async () => {
  await browser?.close();
  proxy?.close();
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
