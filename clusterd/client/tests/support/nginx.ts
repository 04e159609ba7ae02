import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePort, type Node } from "./environment";
import { until } from "./until";

/** Serves the files of a folder, and passes /subscribe and /live to the nodes in turn. */
export async function startNginx(folder: string, nodes: Node[]) {
  const port = await freePort();
  const config = `
    upstream clusterd { ${nodes.map(({ httpPort }) => `server 127.0.0.1:${httpPort};`).join(" ")} }
    server {
      listen 127.0.0.1:${port};
      root .;
      proxy_set_header Host $http_host;
      location = /subscribe { proxy_pass http://clusterd; }
      location = /live {
        proxy_pass http://clusterd;
        proxy_http_version 1.1;
        proxy_set_header Host $http_host;
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection upgrade;
      }
    }`;
  return { url: `http://127.0.0.1:${port}/`, stop: await runNginx(folder, port, config) };
}

/** Runs nginx with a configuration for its `http` block, and returns the function that stops it. */
export async function runNginx(folder: string, port: number, config: string) {
  const folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${kind};`);
  const types = "types { text/html html; text/css css; text/javascript js; }";
  const whole = `daemon off; master_process off; pid nginx.pid; events {}
    http { access_log off; ${folders.join(" ")} ${types}\n${config}\n}`;
  writeFileSync(join(folder, "nginx.conf"), whole);
  const nginx = spawn("nginx", ["-p", folder, "-c", "nginx.conf", "-e", "error.log"], { stdio: "inherit" });
  const stop = () => void nginx.kill();
  process.once("exit", stop);
  // A port with TLS also answers a plain request, with an error.
  await until("nginx answers", () => fetch(`http://127.0.0.1:${port}/`).then(Boolean, () => false));
  return stop;
}
