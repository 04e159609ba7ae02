import { Code } from "../../components/code";
import { Card, Page, Tabs, type PageProps } from "../../components/layout";
import { href } from "../../lib/route";
import { clientExamples } from "./clients";
import { Tutorial } from "./tutorial";

export function StartPage({ params, hello }: PageProps) {
  const examples = clientExamples(location.hostname, hello);
  const wanted = params.get("client") ?? "";
  const current = examples.has(wanted) ? wanted : "psql";
  return (
    <Page title="Start" note="See a view change within a minute, then connect your own tools.">
      <div class="split even">
        <Tutorial />
        <Card title="Connect" note="with a client for PostgreSQL">
          <Tabs names={[...examples.keys()]} current={current} hrefOf={(client) => href("start", { client })} />
          <Code plain text={examples.get(current) ?? ""} />
          <p class="muted">
            Every node takes every statement. This is the port of node {hello.node}; a load balancer may have another.
            From another machine, you also need the role's password and TLS.
          </p>
        </Card>
      </div>
    </Page>
  );
}
