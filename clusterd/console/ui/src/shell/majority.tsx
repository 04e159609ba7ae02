import { useEffect } from "preact/hooks";
import { Callout } from "../components/feedback";
import { voters } from "../facts/environment";
import { connection } from "../server/connection";
import { UNAVAILABLE } from "../server/protocol";
import { useWatch } from "../server/watch";

/** How long to stay with a node that cannot serve. */
const PATIENCE_MS = 5000;

/** A node that is cut off answers watches with what it knew last. This says so, and looks for a better node. */
export function MajorityWarning() {
  const {
    rows: [count],
    error,
  } = useWatch(voters);
  const isCutOff = count ? count.total > 0 && count.reached * 2 <= count.total : error?.code === UNAVAILABLE;
  useEffect(() => {
    const timer = isCutOff ? setInterval(() => connection.tryAnotherNode(), PATIENCE_MS) : undefined;
    return () => clearInterval(timer);
  }, [isCutOff]);
  if (!isCutOff) return null;
  return (
    <Callout tone="bad" role="alert">
      <strong>This node has no majority{count && `: it reaches ${count.reached} of ${count.total} voters`}.</strong>{" "}
      Until more are back, statements fail here and this page may be out of date.
    </Callout>
  );
}
