import { ifNotIn, type Completion, type CompletionSource } from "@codemirror/autocomplete";
import { schemaCompletionSource } from "@codemirror/lang-sql";
import type { ColumnName } from "../facts/catalog";
import { identifier } from "../lib/sql";
import { groupBy } from "../lib/values";
import { dialect } from "./code";

const SEARCH_PATH = ["public", "mz_catalog", "pg_catalog"];

/** The library splits names at dots. */
const escaped = (name: string) => name.replaceAll(".", "\\.");

function option({ name, type }: ColumnName): Completion {
  return { label: name, detail: type, boost: 1, apply: /^[a-z_][a-z\d_]*$/.test(name) ? name : identifier(name) };
}

/** Completes schemas, relations, and the columns after a relation or its alias. */
export function relationCompletion(columns: ColumnName[]): CompletionSource {
  const relations = [
    ...groupBy(columns, ({ schema, relation }) => `${escaped(schema)}.${escaped(relation)}`),
    ...groupBy(
      columns.filter(({ schema }) => SEARCH_PATH.includes(schema)),
      ({ relation }) => escaped(relation),
    ),
  ];
  return schemaCompletionSource({
    dialect,
    schema: Object.fromEntries(relations.map(([name, own]) => [name, own.map(option)])),
  });
}

/** Completes unqualified columns of the relations that the text names. */
export function columnCompletion(columns: ColumnName[]): CompletionSource {
  return ifNotIn(["String", "LineComment", "BlockComment", "QuotedIdentifier"], (context) => {
    const word = context.matchBefore(/[\w.]*/);
    if (!word || word.text.includes(".") || (!word.text && !context.explicit)) return null;
    const words = new Set(context.state.doc.toString().toLowerCase().match(/\w+/g));
    const options = columns.filter(({ relation }) => words.has(relation.toLowerCase())).map(option);
    return { from: word.from, options, validFor: /^\w*$/ };
  });
}
