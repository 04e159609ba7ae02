// Keeps the address and the connection on the same database.
import { href, navigate, route, setParams } from "../lib/route";
import { mayEndSession } from "../pages/sql/session";
import { connection } from "../server/connection";

/** Without its database, a shared address would open in that of the receiver's sign-in. */
function completeAddress() {
  const { hello } = connection.status.value;
  if (hello && !route.value.params.get("db")) setParams({ db: hello.database });
}

export function followAddress() {
  let accepted = location.hash;
  function follow() {
    const current = connection.status.value.hello?.database ?? null;
    const wanted = route.value.params.get("db") || current;
    if (wanted !== current && !mayEndSession()) {
      // Back and Forward cannot be prevented, only undone.
      navigate(accepted);
      return;
    }
    accepted = location.hash;
    connection.select(wanted);
    completeAddress();
  }
  route.subscribe(follow);
  connection.status.subscribe(completeAddress);
  follow();
}

/** Returns whether the user has agreed. */
export function switchDatabase(db: string): boolean {
  if (!mayEndSession()) return false;
  connection.select(db);
  navigate(href(route.value.page, { db }));
  return true;
}
