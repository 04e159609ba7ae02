import { once } from "node:events";
import { createServer, type RequestListener, type Server } from "node:http";
import { HOST } from "./config";

export async function serve(origin: string, listener: RequestListener): Promise<Server> {
  const server = createServer(listener).listen(Number(new URL(origin).port), HOST);
  await once(server, "listening");
  return server;
}
