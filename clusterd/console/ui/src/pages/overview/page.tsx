import { Page } from "../../components/layout";
import { clusters, nodes, processes, samples, zones } from "../../facts/environment";
import { nodeStorage } from "../../facts/storage";
import { href } from "../../lib/route";
import { useWatch } from "../../server/watch";
import { Charts } from "./charts";
import { Problems } from "./problems";
import { NodesStorage } from "./storage";
import { Clusters, Nodes, RoundTrips, Zones } from "./topology";
import { Writes } from "./writes";

export function OverviewPage() {
  const environment = {
    nodes: useWatch(nodes),
    zones: useWatch(zones),
    clusters: useWatch(clusters),
    processes: useWatch(processes),
    samples: useWatch(samples),
    storage: useWatch(nodeStorage),
  };
  return (
    <Page
      title="Overview"
      note={
        <>
          The environment, now and over the last hour. New here? <a href={href("start")}>See a view change</a>.
        </>
      }
    >
      <Problems {...environment} />
      <Nodes {...environment} />
      <Zones {...environment} />
      <NodesStorage {...environment} />
      <div class="split">
        <Clusters {...environment} />
        <RoundTrips {...environment} />
      </div>
      <Writes />
      <Charts samples={environment.samples} />
    </Page>
  );
}
