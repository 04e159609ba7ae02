// The console. `server/` speaks to a node over one WebSocket, `facts/` has the queries of system relations, and
// `pages/` shows their results with the parts in `components/`. `shell/` is what surrounds every page.
import { render } from "preact";
import { route } from "./lib/route";
import { connection } from "./server/connection";
import { App } from "./shell/app";

const followAddress = () => connection.select(route.value.params.get("db"));
route.subscribe(followAddress);
followAddress();
render(<App />, document.body);
