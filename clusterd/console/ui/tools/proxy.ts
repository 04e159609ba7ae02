import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { connect } from "node:net";
import { pipeline } from "node:stream";

const HOST = "127.0.0.1";

/** Passes everything to a node, but takes the console's files from ../dist. The headers stay the node's. */
export async function startProxy(port: number, nodePort: number): Promise<Server> {
  const server = createServer((incoming, response) => {
    const { method, url: path = "/", headers } = incoming;
    delete headers["if-none-match"];
    const outgoing = request({ host: HOST, port: nodePort, method, path, headers, agent: false });
    outgoing.on("response", (answer) => relay(path, answer, response));
    outgoing.on("error", () => response.destroy());
    incoming.pipe(outgoing);
  });
  server.on("upgrade", ({ url = "/", headers }, client) => {
    const node = connect(nodePort, HOST).setNoDelay();
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${String(value)}\r\n`);
    node.write(`GET ${url} HTTP/1.1\r\n${lines.join("")}\r\n`);
    pipeline(client, node, client, () => node.destroy());
  });
  await once(server.listen(port, HOST), "listening");
  return server;
}

function relay(path: string, answer: IncomingMessage, response: ServerResponse) {
  const { headers, statusCode = 502 } = answer;
  const file = path === "/" ? "index.html" : /^\/console\/(\w+\.\w+)$/.exec(path)?.[1];
  if (!file || statusCode !== 200) {
    answer.pipe(response.writeHead(statusCode, headers));
    return;
  }
  answer.resume();
  delete headers["content-encoding"];
  delete headers["content-length"];
  const nonce = /'nonce-([^']+)'/.exec(String(headers["content-security-policy"]))?.[1] ?? "";
  const text = readFileSync(new URL(`../../dist/${file}`, import.meta.url), "utf8");
  response.writeHead(200, { ...headers, "cache-control": "no-store" }).end(text.replaceAll("{{nonce}}", nonce));
}
