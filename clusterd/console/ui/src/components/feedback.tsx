import type { ComponentChildren } from "preact";
import { sentence } from "../lib/format";
import { UNAVAILABLE, type SqlError } from "../server/protocol";
import type { Watched } from "../server/watch";
import { Icon } from "./icon";

export type Tone = "good" | "warning" | "bad" | "neutral";

interface Parent {
  children?: ComponentChildren;
}

export function Badge({ tone, children }: Parent & { tone: Tone }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Callout({ tone, role, children }: Parent & { tone: Tone; role?: "alert" | "status" }) {
  return (
    <div class={`callout ${tone}`} role={role}>
      <Icon name={tone} />
      <div>{children}</div>
    </div>
  );
}

export function ErrorMessage({ error, tone = "bad", children }: Parent & { error: SqlError | undefined; tone?: Tone }) {
  if (!error) return null;
  return (
    <Callout tone={tone} role={tone === "bad" ? "alert" : "status"}>
      <strong>{sentence(error.message)}</strong> {error.code && <code class="muted">{error.code}</code>}
      {error.detail && <p>{error.detail}</p>}
      {error.hint && <p>{error.hint}</p>}
      {error.context && (
        <p>
          <code>CONTEXT: {error.context}</code>
        </p>
      )}
      {children}
    </Callout>
  );
}

export function Empty({ children }: Parent) {
  return <div class="empty">{children}</div>;
}

/** Shows its children once a watch has rows, and otherwise why it has none. */
export function Loaded({ watched, children }: Parent & { watched: Watched<unknown> }) {
  if (watched.loading)
    return (
      <div class="empty" aria-busy="true">
        Loading…
      </div>
    );
  // This error hits all parts of a page at once, so each says it quietly.
  if (watched.error?.code === UNAVAILABLE)
    return <Empty>{sentence(`Not available now: ${watched.error.message}`)}</Empty>;
  if (watched.error) return <ErrorMessage error={watched.error} />;
  return (
    <>
      {watched.truncated && (
        <Callout tone="warning">There is more than the console can show. Use SQL for the rest.</Callout>
      )}
      {children}
    </>
  );
}

/** A figure with a bar for its share of the whole. */
export function Share({ share, children }: Parent & { share: number }) {
  return (
    <span class="share">
      {children}
      <span class="bar">
        <span style={{ width: `${Math.min(share || 0, 1) * 100}%` }} />
      </span>
    </span>
  );
}
