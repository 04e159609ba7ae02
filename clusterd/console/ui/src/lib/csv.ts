import type { Column, Row } from "../server/protocol";

const NUMBER = /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i;
/** Where a formula could begin. A spreadsheet that splits at semicolons or tabs also begins cells inside our quotes. */
const FORMULA = /(^|[;\t\r\n])(?=[\s"]*[=+\-@＝＋－＠])/g;

/** NULL is an empty field, and the empty string `""`. An apostrophe makes a spreadsheet take a formula as text. */
function field(value: string | null): string {
  if (value === null) return "";
  return NUMBER.test(value) ? value : `"${value.replace(FORMULA, "$1'").replaceAll('"', '""')}"`;
}

export const toCsv = (columns: Column[], rows: Row[]) =>
  [columns.map((column) => column.name), ...rows].map((row) => `${row.map(field).join(",")}\r\n`).join("");

export function saveCsv(columns: Column[], rows: Row[]) {
  const link = document.createElement("a");
  // Without the byte order mark, Excel does not read UTF-8.
  link.href = URL.createObjectURL(new Blob(["\uFEFF", toCsv(columns, rows)], { type: "text/csv" }));
  link.download = "result.csv";
  link.click();
  URL.revokeObjectURL(link.href);
}
