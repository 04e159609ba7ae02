// The editor's session. It lasts as long as the socket, so it goes on while other pages are shown.
import { draftOf } from "../../components/editor";
import { Store } from "../../lib/store";
import { connection } from "../../server/connection";
import type { Answer, Notice, Result, SqlError, Transaction } from "../../server/protocol";
import { mayBegin, transactionAfter } from "./transaction";

/** Of a long script, only the last results and notices are kept. */
const OUTPUTS_MAX = 50;
const STATEFUL_TAG = /^(SET|PREPARE|DECLARE|LISTEN)\b/;
const STATEFUL_SQL = /\b(temp|temporary|pg_temp|set_config|pg_(try_)?advisory_lock\w*)\b/i;

export interface Session {
  transaction: Transaction;
  /** It may have settings, temporary objects or locks. */
  stateful: boolean;
  /** What went away with the last socket. Nothing runs until the user has acknowledged it. */
  loss?: string;
  running: boolean;
  pid?: number;
  /** The latest run: its SQL, and where that stood in which text. */
  script?: { sql: string; offset: number; text: string };
  /** Some of the latest run was inside a transaction, so a result does not mean a commit. */
  transactional?: boolean;
  outputs: (Result | Notice)[];
  omitted: number;
  error?: SqlError;
}

const FRESH: Session = { transaction: "idle", stateful: false, running: false, outputs: [], omitted: 0 };

export const session = new Store(FRESH);
export const draft = new Store(draftOf(""));

export const isBusy = ({ running, transaction }: Session) => running || transaction !== "idle";

export const mayRun = ({ running, loss }: Session) => !running && !loss;
export const acknowledgeLoss = () => session.patch({ loss: undefined });

export const mayEndSession = () =>
  !isBusy(session.value) || confirm("This ends the editor's statement and rolls back its transaction. Go on?");

export function run(sql: string, offset = 0, text = sql) {
  if (!mayRun(session.value)) return;
  const error = connection.call({ type: "run", sql }, receive);
  const transactional = session.value.transaction !== "idle";
  session.patch({ running: !error, error, transactional, script: { sql, offset, text }, outputs: [], omitted: 0 });
}

function followTag(tag: string) {
  const { transaction: before, transactional, stateful, script } = session.value;
  const transaction = transactionAfter(before, tag, script?.sql ?? "");
  session.patch({
    transaction,
    transactional: transaction !== "idle" || transactional,
    stateful: stateful || STATEFUL_TAG.test(tag),
  });
}

function receive(answer: Answer) {
  const { outputs, omitted, stateful, script } = session.value;
  switch (answer.type) {
    case "started":
      session.patch({ pid: answer.pid, stateful: stateful || STATEFUL_SQL.test(script?.sql ?? "") });
      break;
    case "result":
    case "notice":
      session.patch({
        outputs: [...outputs, answer].slice(-OUTPUTS_MAX),
        omitted: omitted + Number(outputs.length === OUTPUTS_MAX),
      });
      if (answer.type === "result") followTag(answer.tag ?? "");
      break;
    case "error":
      session.patch({ error: answer.error });
      break;
    case "done":
      session.patch({ running: false, transaction: answer.transaction });
  }
}

function lossOf({ transaction, running, stateful, script, loss }: Session): string | undefined {
  const lost = [];
  if (transaction !== "idle") {
    lost.push(`Its transaction was rolled back${running ? ", unless the node got as far as a COMMIT" : ""}.`);
  } else if (running && mayBegin(script?.sql ?? "")) {
    // The tag of a BEGIN may have been lost with the socket.
    lost.push("If it had an open transaction, that was rolled back.");
  }
  if (stateful) lost.push("Its settings and temporary objects are gone.");
  return lost.join(" ") || loss;
}

let role: string | undefined;

connection.status.subscribe(() => {
  const { phase, hello } = connection.status.value;
  const signedOut = phase === "unauthenticated" && !hello;
  if (signedOut || (hello && hello.user !== role)) {
    role = hello?.user;
    draft.set(draftOf(""));
    session.set(FRESH);
  } else if (phase !== "open") {
    session.patch({ transaction: "idle", stateful: false, pid: undefined, loss: lossOf(session.value) });
  }
});

session.subscribe(() => connection.pin(isBusy(session.value) || session.value.stateful));

addEventListener("beforeunload", (event) => {
  if (isBusy(session.value)) event.preventDefault();
});
