import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";

const HOST = "127.0.0.1";

/** Passes UDP packets between its port and a node's, each after a delay. Returns the function that stops it. */
export async function startRelay(port: number, nodePort: number, delayMs: number) {
  const front = createSocket("udp4").bind(port, HOST);
  /** A socket for each sender, so that the node's answers find their way back. */
  const backs = new Map<number, Socket>();
  let isStopped = false;
  function sendLater(socket: Socket, packet: Buffer, to: number) {
    setTimeout(() => isStopped || socket.send(packet, to, HOST), delayMs);
  }
  function backOf(sender: number) {
    const back = createSocket("udp4", (packet) => sendLater(front, packet, sender)).bind(0, HOST);
    backs.set(sender, back);
    return back;
  }
  front.on("message", (packet, { port: sender }) => sendLater(backs.get(sender) ?? backOf(sender), packet, nodePort));
  await once(front, "listening");
  return () => {
    if (!isStopped) for (const socket of [front, ...backs.values()]) socket.close();
    isStopped = true;
  };
}
