import type { Comparator } from "@clusterd/client/order";
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { count, shortened, type Format } from "../lib/format";
import { compare, type Sortable } from "../lib/values";
import { Empty } from "./feedback";

const PAGE_ROWS = 100;
const FOLDED_LENGTH = 160;

export interface TableColumn<R> {
  title: string;
  note?: string;
  /** What the column sorts by, and shows unless it has `cell`. */
  value?: (row: R) => Sortable;
  comparator?: Comparator<string>;
  cell?: (row: R) => ComponentChildren;
  /** Shows the value, which is a number. It implies `numeric`. */
  format?: Format;
  numeric?: boolean;
  /** Takes the remaining width, and wraps. */
  wide?: boolean;
}

interface Order {
  index: number;
  descending: boolean;
}

interface Props<R> {
  columns: TableColumn<R>[];
  rows: R[];
  empty?: ComponentChildren;
  rowKey?: (row: R) => string | number;
  rowClass?: (row: R) => string | undefined;
  /** Gets all rows in the order shown. */
  footer?: (rows: R[]) => ComponentChildren;
}

export function Table<R>({ columns, rows, empty = "No rows.", rowKey, rowClass, footer }: Props<R>) {
  const [order, setOrder] = useState<Order>();
  const [wantedPage, setPage] = useState(0);
  const sorted = useMemo(() => sort(rows, columns, order), [rows, columns, order]);
  const lastPage = Math.max(Math.ceil(rows.length / PAGE_ROWS) - 1, 0);
  const page = Math.min(wantedPage, lastPage);
  const first = page * PAGE_ROWS;
  const shown = sorted.slice(first, first + PAGE_ROWS);

  function cycleOrder(index: number) {
    if (order?.index !== index) setOrder({ index, descending: false });
    else setOrder(order.descending ? undefined : { index, descending: true });
    setPage(0);
  }

  return (
    <>
      <div class="table">
        <table>
          <thead>
            <tr>
              {columns.map((column, index) => (
                <Heading
                  key={index}
                  column={column}
                  order={order?.index === index ? order : undefined}
                  onSort={() => cycleOrder(index)}
                />
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row, position) => (
              <tr key={rowKey?.(row) ?? first + position} class={rowClass?.(row)}>
                {columns.map((column, index) => (
                  <td key={index} class={classOf(column)}>
                    {cellOf(column, row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {rows.length === 0 && <Empty>{empty}</Empty>}
      {(footer || lastPage > 0) && (
        <footer>
          <span class="grow">{footer?.(sorted)}</span>
          {lastPage > 0 && (
            <>
              <span class="muted">
                {count(first + 1)}–{count(first + shown.length)} of {count(rows.length)}
              </span>
              <button disabled={page === 0} onClick={() => setPage(page - 1)}>
                Previous
              </button>
              <button disabled={page === lastPage} onClick={() => setPage(page + 1)}>
                Next
              </button>
            </>
          )}
        </footer>
      )}
    </>
  );
}

function Heading<R>({ column, order, onSort }: { column: TableColumn<R>; order?: Order; onSort: () => void }) {
  const label = (
    <>
      {column.title} {column.note && <small>{column.note}</small>}
    </>
  );
  return (
    <th scope="col" class={classOf(column)} aria-sort={order && (order.descending ? "descending" : "ascending")}>
      {column.value ? <button onClick={onSort}>{label}</button> : label}
    </th>
  );
}

function cellOf<R>({ cell, value, format }: TableColumn<R>, row: R) {
  if (cell) return cell(row);
  const content = value?.(row);
  return format && typeof content !== "string" ? format(content) : content;
}

function classOf<R>({ numeric, format, wide }: TableColumn<R>) {
  if (numeric || format) return "numeric";
  return wide ? "wide" : undefined;
}

function sort<R>(rows: R[], columns: TableColumn<R>[], order?: Order): R[] {
  const { value, comparator, format, numeric = format !== undefined } = (order && columns[order.index]) ?? {};
  if (!value) return rows;
  // Rows without a value stay last in both directions: "largest first" should begin with the largest.
  const isKnown = (row: R) => (value(row) ?? null) !== null;
  const sign = order?.descending ? -1 : 1;
  const ascending: Comparator<string> = comparator ?? ((a, b) => compare(a, b, numeric));
  const known = rows.filter(isKnown).sort((a, b) => sign * ascending(String(value(a)), String(value(b))));
  return known.concat(rows.filter((row) => !isKnown(row)));
}

/** A value of SQL. A long one unfolds. */
export function Value({ value }: { value: string | null | undefined }) {
  if (value === null || value === undefined) return <i class="muted">NULL</i>;
  if (value.length <= FOLDED_LENGTH) return <code class="value">{value}</code>;
  return (
    <details>
      <summary>
        <code>{shortened(value, FOLDED_LENGTH / 2)}</code>
      </summary>
      <pre>{value}</pre>
    </details>
  );
}
