import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { href } from "../lib/route";
import { useStore } from "../lib/store";
import type { Hello } from "../server/protocol";
import { activeStatements } from "../server/watch";
import { Code } from "./code";
import { Icon } from "./icon";

export interface PageProps {
  params: URLSearchParams;
  hello: Hello;
}

interface Section {
  title: string;
  note?: ComponentChildren;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

export function Page({ title, note, actions, children }: Section) {
  const [showsSql, setShowsSql] = useState(false);
  useEffect(() => {
    document.title = `${title} · clusterd`;
  }, [title]);
  return (
    <>
      <header class="page-header">
        <div>
          <h1>{title}</h1>
          <p class="muted">{note}</p>
        </div>
        <div class="row">
          {actions}
          <button aria-expanded={showsSql} onClick={() => setShowsSql(!showsSql)}>
            <Icon name="code" />
            {showsSql ? "Hide SQL" : "Show SQL"}
          </button>
        </div>
      </header>
      {showsSql && <PageSql />}
      {children}
    </>
  );
}

function PageSql() {
  const statements = useStore(activeStatements);
  const script = statements.map(({ title, sql }) => `-- ${title}\n${sql};`).join("\n\n");
  return (
    <Card
      title="The SQL that gives the same facts"
      actions={
        <a class="button" href={href("sql", { sql: script })}>
          Open in the editor
        </a>
      }
    >
      <Code text={script} />
    </Card>
  );
}

export function Card({ title, note, actions, children }: Section) {
  return (
    <section class="card" aria-label={title}>
      <header>
        <h2>{title}</h2>
        <span class="muted grow">{note}</span>
        {actions}
      </header>
      {children}
    </section>
  );
}

export function Facts({ facts }: { facts: Record<string, ComponentChildren> }) {
  return (
    <dl class="card facts">
      {Object.entries(facts).map(([name, value]) =>
        value ? (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ) : null,
      )}
    </dl>
  );
}

export function Tabs({
  names,
  current,
  hrefOf,
}: {
  names: string[];
  current: string;
  hrefOf: (name: string) => string;
}) {
  return (
    <nav class="tabs" aria-label="Sections">
      {names.map((name) => (
        <a key={name} href={hrefOf(name)} aria-current={name === current}>
          {name}
        </a>
      ))}
    </nav>
  );
}
