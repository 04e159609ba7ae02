import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { Browser } from "playwright-core";
import type { Origins } from "../../example/config";
import { startIssuer } from "../../example/issuer";
import { setUp } from "../../example/setup";
import { bundlePage } from "../../example/site";
import { BoardTab } from "./board-tab";
import { Environment, freePort } from "./environment";
import { codeOfGuide } from "./guide";
import { runNginx } from "./nginx";
import { launch } from "./tab";

const HOST_NAME = "board.example.com";
const PASSWORD = "of the superuser";
/** Short, so that the pages renew their tokens during the tests. */
const TOKEN_SECONDS = 20;

/** The example as its guide deploys it: the guide's nginx, under a host name, in front of three nodes. */
export class Deployment {
  readonly environment = new Environment();
  private readonly cleanups: (() => unknown)[] = [() => this.environment.stop()];
  private started?: { browser: Browser; origins: Origins };

  async start(roundTripMs = 0) {
    const { environment, cleanups } = this;
    const port = await freePort();
    const site = `https://${HOST_NAME}:${port}`;
    const origins = { site, database: site, issuer: `http://127.0.0.1:${await freePort()}` };
    await environment.start(3, [], roundTripMs);
    await environment.settled();
    await environment.run(`ALTER ROLE clusterd PASSWORD '${PASSWORD}'`);
    for (const node of environment.nodes) node.password = PASSWORD;

    const issuer = await startIssuer(origins, TOKEN_SECONDS);
    cleanups.push(() => issuer.close());
    await setUp({ ...origins, database: `http://127.0.0.1:${environment.node().httpPort}` }, PASSWORD);
    const root = join(environment.folder, "site");
    mkdirSync(root);
    for (const { path, contents } of await bundlePage(origins, "production"))
      writeFileSync(join(root, basename(path)), contents);
    const request = `req -x509 -newkey rsa:2048 -nodes -subj /CN=${HOST_NAME} -keyout board.key -out board.crt`;
    execFileSync("openssl", request.split(" "), { cwd: environment.folder, stdio: "pipe" });
    cleanups.push(await runNginx(environment.folder, port, this.nginxOfGuide(port, root)));

    const browser = await launch(HOST_NAME);
    cleanups.push(() => browser.close());
    this.started = { browser, origins };
  }

  signIn(user: string) {
    assert.ok(this.started);
    return BoardTab.signIn(this.started.browser, this.started.origins, user);
  }

  async stop() {
    for (const cleanup of this.cleanups.reverse()) await cleanup();
  }

  /** Changes only the addresses and the page's folder. */
  private nginxOfGuide(port: number, root: string) {
    const [printed = ""] = codeOfGuide("nginx");
    const ports = this.environment.nodes.map(({ httpPort }) => httpPort);
    const config = printed
      .replace(/server [\d.]+:6876/g, () => `server 127.0.0.1:${String(ports.shift())}`)
      .replace("listen 443", `listen 127.0.0.1:${port}`)
      .replace("root /var/www/board", `root ${root}`);
    assert.doesNotMatch(config, /^ *(listen|server) (?!127\.0\.0\.1:|\{)/m, "nginx must stay on loopback");
    return config;
  }
}
