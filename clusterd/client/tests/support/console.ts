// The nodes, the browser and nginx of the console's tests. They need the console's packages.
export { BINARY, Environment, freePort, Node } from "../../../console/ui/tests/support/environment";
export { startNginx } from "../../../console/ui/tests/support/nginx";
export { launch, Tab } from "../../../console/ui/tests/support/tab";
export { until } from "../../../console/ui/tests/support/until";
