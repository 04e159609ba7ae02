import { graphlib, layout } from "@dagrejs/dagre";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Badge, Loaded } from "../../components/feedback";
import { Card } from "../../components/layout";
import { dependencies, type CatalogObject, type Dependency } from "../../facts/catalog";
import { plural } from "../../lib/format";
import { objectHref } from "../../lib/route";
import { displayName } from "../../lib/sql";
import { useWatch } from "../../server/watch";
import { neighbourhood } from "./neighbourhood";
import type { StatusOf } from "./status";

const BOX = { width: 184, height: 50 };
/** Objects on each side of the selected one. */
const NEIGHBOURS = 8;
const NEIGHBOURS_MAX = 100;

/** Long names often differ only at their ends. */
const abridged = (name: string) => (name.length > 20 ? `${name.slice(0, 11)}…${name.slice(-8)}` : name);

interface Point {
  x: number;
  y: number;
}

function arrange(centre: string, objects: CatalogObject[], all: Dependency[], limit: number) {
  const byId = new Map(objects.map((object) => [object.id, object]));
  const known = all.filter(({ input, reader }) => byId.has(input) && byId.has(reader));
  const { ids, edges, omitted } = neighbourhood(centre, known, limit);

  // The layout writes its results into these objects.
  const frame = { rankdir: "LR" as const, nodesep: 12, ranksep: 40, marginx: 16, marginy: 16, width: 0, height: 0 };
  const boxes = ids.flatMap((id) => byId.get(id) ?? []).map((object) => ({ object, ...BOX, x: 0, y: 0 }));
  const arrows = edges.map((edge) => ({ ...edge, points: [] as Point[] }));
  const graph: Parameters<typeof layout>[0] = new graphlib.Graph();
  graph.setGraph(frame);
  for (const box of boxes) graph.setNode(box.object.id, box);
  for (const arrow of arrows) graph.setEdge(arrow.input, arrow.reader, arrow);
  layout(graph);

  const side = (id: string, sign: number) =>
    boxes.filter(({ object }) => object.id === id).map(({ x, y }) => ({ x: x + (sign * BOX.width) / 2, y }));
  const paths = arrows.map(({ input, reader, points }) =>
    arrowPath([...side(input, 1), ...detour(points), ...side(reader, -1)]),
  );
  return { frame, boxes, paths, omitted };
}

/** Where an arrow passes a column of boxes, it runs level. The layout has a point in each column and in each gap. */
function detour(points: Point[]): Point[] {
  const inColumns = points.slice(2, -2).filter((_, index) => index % 2 === 0);
  return inColumns.flatMap(({ x, y }) => [
    { x: x - BOX.width / 2, y },
    { x: x + BOX.width / 2, y },
  ]);
}

function arrowPath(points: Point[]): string {
  const segments = points.map(({ x, y }, index) => {
    const from = points[index - 1];
    return from ? `C${(from.x + x) / 2} ${from.y} ${from.x} ${y} ${x} ${y}` : `M${x} ${y}`;
  });
  return `${segments.join("")}m-6-4 5 4-5 4`;
}

export function Graph({ centre, objects, statusOf }: { centre: string; objects: CatalogObject[]; statusOf: StatusOf }) {
  const edges = useWatch(dependencies);
  const [limit, setLimit] = useState(NEIGHBOURS);
  const { frame, boxes, paths, omitted } = useMemo(
    () => arrange(centre, objects, edges.rows, limit),
    [centre, objects, edges.rows, limit],
  );
  const viewport = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const [element, box] = [viewport.current, boxes.find(({ object }) => object.id === centre)];
    if (element && box) element.scrollTo(box.x - element.clientWidth / 2, box.y - element.clientHeight / 2);
  }, [edges.loading, limit]);

  const legend = (
    <div class="row">
      <Badge tone="good">current</Badge>
      <Badge tone="warning">behind</Badge>
      <Badge tone="bad">far behind or stopped</Badge>
    </div>
  );
  return (
    <Card title="What feeds what" actions={legend}>
      <Loaded watched={edges}>
        <div class="graph" ref={viewport}>
          <div>
            <svg width={frame.width} height={frame.height} aria-hidden="true">
              {paths.map((path) => (
                <path key={path} d={path} />
              ))}
            </svg>
            {boxes.map(({ object, x, y }) => {
              const status = statusOf(object);
              const style = {
                width: `${BOX.width}px`,
                height: `${BOX.height}px`,
                left: `${x - BOX.width / 2}px`,
                top: `${y - BOX.height / 2}px`,
              };
              return (
                <a
                  key={object.id}
                  class={status?.tone ?? "neutral"}
                  style={style}
                  href={objectHref("catalog", object)}
                  title={displayName(object)}
                  aria-current={object.id === centre}
                >
                  <strong>{abridged(object.name)}</strong>
                  <small>{status && status.tone !== "good" ? status.label : object.type}</small>
                </a>
              );
            })}
          </div>
        </div>
        {omitted > 0 && (
          <footer>
            <span class="muted grow">{plural(omitted, "more object")} not drawn.</span>
            {limit < NEIGHBOURS_MAX && <button onClick={() => setLimit(NEIGHBOURS_MAX)}>Draw more</button>}
          </footer>
        )}
      </Loaded>
    </Card>
  );
}
