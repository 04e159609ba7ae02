import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePort, type Node } from "./environment";
import { until } from "./until";

/** Serves the files of a folder, and passes the routes for applications to the nodes in turn. */
export async function startNginx(folder: string, nodes: Node[]) {
  const port = await freePort();
  const folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${kind};`);
  const config = `daemon off; master_process off; pid nginx.pid; events {}
    http {
      access_log off; ${folders.join(" ")}
      upstream clusterd { ${nodes.map(({ httpPort }) => `server 127.0.0.1:${httpPort};`).join(" ")} }
      server {
        listen 127.0.0.1:${port};
        root .;
        proxy_set_header Host $http_host;
        location = /sql { proxy_pass http://clusterd; }
        location = /subscribe { proxy_pass http://clusterd; }
        location = /live {
          proxy_pass http://clusterd;
          proxy_http_version 1.1;
          proxy_set_header Host $http_host;
          proxy_set_header Upgrade $http_upgrade;
          proxy_set_header Connection upgrade;
        }
      }
    }`;
  writeFileSync(join(folder, "nginx.conf"), config);
  const nginx = spawn("nginx", ["-p", folder, "-c", "nginx.conf", "-e", "error.log"], { stdio: "inherit" });
  const stop = () => void nginx.kill();
  process.once("exit", stop);
  const url = `http://127.0.0.1:${port}/`;
  await until("nginx answers", () => fetch(url).then(Boolean, () => false));
  return { url, stop };
}
