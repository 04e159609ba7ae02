import { PostgreSQL, SQLDialect } from "@codemirror/lang-sql";
import { classHighlighter, highlightCode } from "@lezer/highlight";
import type { ComponentChild } from "preact";
import { useMemo, useState } from "preact/hooks";

/** The library's list has every word of the standard, among them `id`, `name` and `a`. */
const KEYWORDS = `add after aggregate all alter analyze and any as asc before begin between by call cascade case cast
  check cluster clusters column comment commit conflict connection constraint copy create cross database declare default
  delete desc distinct do drop each else end except execute exists explain fetch filter for foreign from full function
  generator grant group having if ilike in index inner insert intersect into is join key language lateral left like
  limit load materialized not nothing nulls of offset on or order outer over partition primary procedure recursive
  references rename replace reset returning returns revoke right role rollback savepoint schema secret select sequence
  set show sink source subscribe table tables temporary then tick to trigger truncate union unique up update using
  values view when where window with`;

export const dialect = SQLDialect.define({ ...PostgreSQL.spec, keywords: KEYWORDS.replace(/\s+/g, " ") });

function highlighted(sql: string): ComponentChild[] {
  const parts: ComponentChild[] = [];
  highlightCode(
    sql,
    dialect.language.parser.parse(sql),
    classHighlighter,
    (text, classes) => parts.push(classes ? <span class={classes}>{text}</span> : text),
    () => parts.push("\n"),
  );
  return parts;
}

/** A block of SQL, or of `plain` text, to be copied. */
export function Code({ text, plain }: { text: string; plain?: boolean }) {
  const content = useMemo(() => (plain ? text : highlighted(text)), [text, plain]);
  return (
    <div class="code">
      <pre>{content}</pre>
      <CopyButton label="Copy" text={() => text} />
    </div>
  );
}

export function CopyButton({ label, text, disabled }: { label: string; text: () => string; disabled?: boolean }) {
  const [copied, setCopied] = useState(false);
  async function copy() {
    try {
      await navigator.clipboard.writeText(text());
      setCopied(true);
      setTimeout(() => setCopied(false), 1500);
    } catch {
      // Browsers offer the clipboard only to localhost and over HTTPS.
      prompt("Copy this:", text());
    }
  }
  return (
    <button disabled={disabled} onClick={() => void copy()}>
      {copied ? "Copied" : label}
    </button>
  );
}
