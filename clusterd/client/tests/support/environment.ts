import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import pg from "pg";
import { startRelay } from "./relay";
import { until } from "./until";

export const BINARY = process.env.CLUSTERD ?? join(import.meta.dirname, "../../../../target/debug/clusterd");
const HOST = "127.0.0.1";

/** Below the ports that the system hands out, so none is taken between the probe and its use. */
let nextPort = Number(process.env.CONSOLE_FIRST_PORT ?? 7200);

export async function freePort(): Promise<number> {
  const port = nextPort++;
  const probe = createServer().listen(port, HOST);
  try {
    await once(probe, "listening");
  } catch {
    return freePort();
  }
  await once(probe.close(), "close");
  return port;
}

export class Node {
  id = 0;
  log = "";
  /** Of the superuser, once a test has set one. */
  password?: string;
  private process?: ChildProcess;
  private restart?: () => Promise<void>;

  constructor(
    readonly sqlPort: number,
    readonly httpPort: number,
  ) {}

  /** The mesh uses UDP, so it can have the number of the SQL port. */
  get address() {
    return `${HOST}:${this.sqlPort}`;
  }

  async start(folder: string, flags: string[]) {
    this.restart = () => this.start(folder, flags);
    const own = [
      `--data-dir=${join(folder, String(this.sqlPort))}`,
      // A scenario needs a view that runs out of memory.
      "--view-disk-bytes=0",
      `--sql-addr=${this.address}`,
      `--mesh-addr=${this.address}`,
      `--http-addr=${HOST}:${this.httpPort}`,
      "--socket-dir=none",
    ];
    this.process = spawn(BINARY, [...own, ...flags], { stdio: ["ignore", "ignore", "pipe"] });
    this.process.stderr?.on("data", (text) => (this.log += String(text)));
    const isReady = () =>
      fetch(`http://${HOST}:${this.httpPort}/readyz`).then(
        ({ ok }) => ok,
        () => false,
      );
    await until("the node is ready", isReady).catch(() => {
      throw new Error(`the node does not start:\n${this.log}`);
    });
    this.id = Number(await this.value(`SELECT id FROM mz_nodes WHERE sql_addr = '${this.address}'`));
  }

  signal(signal: NodeJS.Signals) {
    this.process?.kill(signal);
  }

  /** Kills the node, and returns the function that starts it again. */
  async kill() {
    const { process, restart } = this;
    if (!process || !restart) throw new Error("the node has not been started");
    process.kill("SIGKILL");
    await once(process, "exit");
    return restart;
  }

  async connect(): Promise<pg.Client> {
    const { sqlPort: port, password } = this;
    const client = new pg.Client({ host: HOST, port, user: "clusterd", password, database: "clusterd" });
    // Tests kill the nodes of idle clients.
    client.on("error", () => undefined);
    await client.connect();
    return client;
  }

  /** Runs statements in a new session, and returns the rows of the last one. */
  async run(...statements: string[]): Promise<unknown[][]> {
    const client = await this.connect();
    try {
      let rows: unknown[][] = [];
      for (const text of statements) ({ rows } = await client.query({ text, rowMode: "array" }));
      return rows;
    } finally {
      await client.end();
    }
  }

  async value(sql: string) {
    return String((await this.run(sql))[0]?.[0]);
  }
}

/** Nodes behind a round-robin balancer. It has no health checks, and only skips a node that refuses the connection. */
export class Environment {
  readonly nodes: Node[] = [];
  url = "";
  readonly folder = mkdtempSync(join(tmpdir(), "clusterd-test-"));
  private readonly servers: Server[] = [];
  private readonly clients = new Set<Socket>();
  private readonly relayStops: (() => void)[] = [];
  private turn = 0;

  async start(size = 3, otherFlags: string[] = [], roundTripMs = 0) {
    process.once("exit", () => this.stop());
    while (this.nodes.length < size) this.nodes.push(new Node(await freePort(), await freePort()));
    const [token = ""] = execFileSync(BINARY, ["token", "new"], { encoding: "utf8", stdio: "pipe" }).split("\n");
    const addresses = await Promise.all(this.nodes.map((node) => this.meshAddress(node, roundTripMs)));
    const flags = [`--join=${addresses.join()}`, `--bootstrap-expect=${size}`, `--join-token=${token}`, ...otherFlags];
    await Promise.all(
      this.nodes.map((node, at) => node.start(this.folder, [...flags, `--advertise-addr=${String(addresses[at])}`])),
    );

    const port = await freePort();
    const balancer = createServer({ noDelay: true }, (client) => {
      this.clients.add(client);
      client.on("close", () => this.clients.delete(client));
      client.on("error", () => client.destroy());
      this.nextBackend(size)
        .then((backend) => pipeline(client, backend, client, () => backend.destroy()))
        .catch(() => client.destroy());
    });
    this.servers.push(balancer);
    await once(balancer.listen(port, HOST), "listening");
    this.url = `http://${HOST}:${port}/`;
  }

  node(test: (node: Node) => boolean = () => true): Node {
    const found = this.nodes.find(test);
    if (!found) throw new Error("there is no such node");
    return found;
  }

  run(...statements: string[]) {
    return this.node().run(...statements);
  }

  /** Ends the connections through the balancer, as the loss of their nodes would. */
  disconnect() {
    for (const client of this.clients) client.destroy();
  }

  /** Waits until all nodes reach each other, agree on the leaders, and hear from every replica. */
  async settled() {
    const sql = `
      SELECT (SELECT bool_and(reachable) AND bool_or(role = 'leader') FROM mz_internal.mz_node_liveness)
          AND count(node_id) = (SELECT count(*) FROM mz_clusters)
          AND NOT EXISTS (SELECT 1 FROM mz_internal.mz_cluster_replica_processes WHERE status = 'unreachable'),
        (SELECT min(node_id) FROM mz_internal.mz_node_liveness WHERE role = 'leader'),
        array_agg(node_id ORDER BY cluster_id)
      FROM mz_internal.mz_cluster_leaders`;
    await until("the mesh has settled", async () => {
      const views = await Promise.all(this.nodes.map((node) => node.run(sql).then(String, String)));
      return views.every((view) => view.startsWith("true,") && view === views[0]);
    });
  }

  stop() {
    for (const node of this.nodes) node.signal("SIGKILL");
    for (const server of this.servers) server.close();
    for (const stopRelay of this.relayStops) stopRelay();
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }

  /** The address at which the other nodes reach a node. */
  private async meshAddress(node: Node, roundTripMs: number) {
    if (roundTripMs === 0) return node.address;
    const port = await freePort();
    this.relayStops.push(await startRelay(port, node.sqlPort, roundTripMs / 2));
    return `${HOST}:${port}`;
  }

  private async nextBackend(attempts: number): Promise<ReturnType<typeof connect>> {
    const index = this.turn++ % this.nodes.length;
    const backend = connect({
      host: HOST,
      port: this.node((node) => node === this.nodes[index]).httpPort,
      noDelay: true,
    });
    try {
      await once(backend, "connect");
      return backend;
    } catch (error) {
      if (attempts === 1) throw error;
      return this.nextBackend(attempts - 1);
    }
  }
}
