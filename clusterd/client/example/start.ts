// npm run example [PORT]: starts the team board, a token issuer and a node, on four ports from PORT on.
import { randomBytes } from "node:crypto";
import { HOST } from "./config";
import { startIssuer } from "./issuer";
import { startNode } from "./node";
import { setUp } from "./setup";
import { startSite } from "./site";

const port = Number(process.argv[2] ?? 7300);
const origin = (offset: number) => `http://${HOST}:${port + offset}`;
const origins = { site: origin(0), issuer: origin(1), database: origin(2) };
const sqlPort = port + 3;
const password = randomBytes(16).toString("hex");

await Promise.all([startSite(origins), startIssuer(origins)]);
await startNode(origins, sqlPort, password);
await setUp(origins, password);
console.log(`The board:     ${origins.site}/
The superuser: psql postgresql://clusterd:${password}@${HOST}:${sqlPort}/clusterd
Ctrl-C stops the example and deletes its data.`);
