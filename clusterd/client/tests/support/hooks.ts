import type { TestContext } from "node:test";
import { createElement, StrictMode } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import type { Result } from "../../src/index";
import { shown } from "./shown";

type Hook = () => Result<object>;

/** Mounts a component for each hook, by its key. The components have no output, so a stub serves as the DOM. */
export function hookRenderer(context: TestContext) {
  const node = { nodeType: 1, tagName: "DIV", addEventListener: () => undefined };
  Object.assign(globalThis, { window: { HTMLIFrameElement: Map, document: {} } });
  const root = createRoot({ ...node, ownerDocument: node } as unknown as Element);
  context.after(() => root.unmount());
  /** For each key, the different results with which it has rendered. */
  const seen: Record<string, string[]> = {};

  function Probe({ name, hook }: { name: string; hook: Hook }) {
    const [text, texts] = [shown({ result: hook() }), (seen[name] ??= [])];
    if (text !== texts.at(-1)) texts.push(text);
    return null;
  }

  function render(hooks: Record<string, Hook>) {
    const probes = Object.entries(hooks).map(([name, hook]) => createElement(Probe, { key: name, name, hook }));
    flushSync(() => root.render(createElement(StrictMode, null, probes)));
  }

  return { render, seen };
}
