// The console. `server/` speaks to a node over WebSockets, `facts/` has the queries of system relations, and
// `pages/` shows their results with the parts in `components/`. `shell/` is what surrounds every page.
import { render } from "preact";
import { followAddress } from "./shell/address";
import { App } from "./shell/app";

followAddress();
render(<App />, document.body);
