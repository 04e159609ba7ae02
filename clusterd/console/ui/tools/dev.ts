// npm run dev [NODE_PORT [PORT]]: serves the console from its sources, without building the server again.
import { spawnSync } from "node:child_process";
import { watch } from "node:fs";
import { startProxy } from "./proxy";

const [nodePort = 6876, port = 6880] = process.argv.slice(2).map(Number);
const build = () => spawnSync("npm", ["run", "--silent", "build"], { stdio: "inherit" });

let pending = setTimeout(build);
for (const folder of ["src", "../../client/src"])
  watch(folder, { recursive: true }, () => {
    clearTimeout(pending);
    pending = setTimeout(build, 100);
  });
await startProxy(port, nodePort);
console.log(`http://127.0.0.1:${port}/ shows the node whose HTTP port is ${nodePort}.`);
