// Tables, and their pages: cut here, or by the broker with a token or a number of rows to skip. The page is in the URL.

import type { CallOptions } from "@connectrpc/connect";
import { type ComponentChildren, createContext, type VNode } from "preact";
import { useContext, useState } from "preact/hooks";
import { count } from "../format";
import type { UnansweredBroker } from "../gen/mq/v1/cluster_service_pb";
import { usePoll } from "../poll";
import { numberParam, param, setParams } from "../router";
import { ParamInput } from "./controls";
import { Card } from "./layout";
import { Empty, Loaded, Unanswered } from "./states";

export const PAGE_ROWS = 50;

export interface Column<Row> {
  /** Empty: the column has buttons. */
  title: string;
  cell: (row: Row) => ComponentChildren;
  /** Classes: `number`, `mono`, `wrap`, `fill` (is cut to fit); on small screens `minor` is hidden, and `folds` wraps. */
  style?: string;
  /** The field by which the broker sorts this column. */
  sortBy?: string;
}

interface Sorting {
  sortBy: string;
  descending: boolean;
}

/** Gives each row a checkbox. The owner keeps the selection, so that it outlasts a change of the page. */
export interface RowSelection<Row> {
  /** Tells the checkboxes apart for screen readers. */
  nameOf: (row: Row) => string;
  has: (row: Row) => boolean;
  set: (rows: Row[], isSelected: boolean) => void;
}

interface TableProps<Row> {
  columns: Column<Row>[];
  rows: Row[];
  empty?: VNode;
  total?: Row;
  sorting?: Sorting;
  pageRows?: number;
  /** Rows with buttons need it. Otherwise a focused button passes to another row when the order changes. */
  rowKey?: (row: Row) => string;
  selection?: RowSelection<Row>;
}

/** A dialog is not in the URL, so neither are the pages of its tables. */
export const IsInDialog = createContext(false);

/** The URL parameter for the page of a table. A view may have several tables, which their first columns tell apart. */
function pageParam<Row>(kind: "page" | "skip", columns: Column<Row>[]): string {
  return `${kind}.${columns[0]?.title.toLowerCase().replace(/\W+/g, "-")}`;
}

function useSkip(name: string): [number, (skip: number) => void] {
  const inDialog = useState(0);
  if (useContext(IsInDialog)) return inDialog;
  return [numberParam(name) ?? 0, (skip) => setParams({ [name]: skip || "" })];
}

export function Table<Row>({
  columns,
  rows,
  empty,
  total,
  sorting,
  pageRows = PAGE_ROWS,
  rowKey,
  selection,
}: TableProps<Row>): VNode {
  const [wanted, setSkip] = useSkip(pageParam("skip", columns));
  const skip = wanted < rows.length ? wanted : 0;
  if (rows.length === 0 && empty) return empty;
  const shown = rows.slice(skip, skip + pageRows);
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: what scrolls must be reached by keyboard */}
      <div class="scrolls" tabIndex={0}>
        <table>
          <thead>
            <tr>
              {selection && (
                <th class="check">
                  <Checkbox label="Select all on this page" rows={shown} selection={selection} />
                </th>
              )}
              {columns.map((column) => (
                <Heading key={column.title} column={column} sorting={sorting} />
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row) => (
              <tr key={rowKey?.(row)}>
                {selection && (
                  <td class="check">
                    <Checkbox label={`Select ${selection.nameOf(row)}`} rows={[row]} selection={selection} />
                  </td>
                )}
                {columns.map(({ title, style, cell }) => (
                  <td key={title} class={title ? style : "buttons"}>
                    {cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
          {total && (
            <tfoot>
              <tr>
                {columns.map(({ title, style, cell, sortBy }) => (
                  <td key={title} class={style}>
                    {sortBy === "name" ? "All" : sortBy && cell(total)}
                  </td>
                ))}
              </tr>
            </tfoot>
          )}
        </table>
      </div>
      <CountedPager skip={skip} pageRows={pageRows} totalCount={rows.length} onSkip={setSkip} />
    </>
  );
}

function Checkbox<Row>({
  label,
  rows,
  selection,
}: {
  label: string;
  rows: Row[];
  selection: RowSelection<Row>;
}): VNode {
  const selectedCount = rows.filter(selection.has).length;
  return (
    <label>
      <input
        type="checkbox"
        aria-label={label}
        checked={selectedCount === rows.length}
        indeterminate={selectedCount > 0 && selectedCount < rows.length}
        onChange={(event) => selection.set(rows, event.currentTarget.checked)}
      />
    </label>
  );
}

function Heading<Row>({
  column: { title, style, sortBy },
  sorting,
}: {
  column: Column<Row>;
  sorting?: Sorting;
}): VNode {
  if (!sortBy || !sorting) return <th class={style}>{title || <span class="unseen">Actions</span>}</th>;
  const order = sorting.descending ? "descending" : "ascending";
  const isSorted = sorting.sortBy === sortBy;
  const sort = (isSorted ? !sorting.descending : sortBy !== "name") ? `-${sortBy}` : sortBy;
  return (
    <th class={style} aria-sort={isSorted ? order : undefined}>
      <button type="button" onClick={() => setParams({ sort })}>
        {title}
      </button>
    </th>
  );
}

type Turn = false | (() => void);

function Pager({ text, previous, next }: { text: string; previous: Turn; next: Turn }): VNode | null {
  if (!previous && !next) return null;
  return (
    <div class="bar foot">
      <span class="muted">{text}</span>
      <div class="actions">
        <button type="button" disabled={!previous} onClick={previous || undefined}>
          Previous
        </button>
        <button type="button" disabled={!next} onClick={next || undefined}>
          Next
        </button>
      </div>
    </div>
  );
}

function CountedPager({
  skip,
  pageRows,
  totalCount,
  onSkip,
}: {
  skip: number;
  pageRows: number;
  totalCount: number;
  onSkip: (skip: number) => void;
}): VNode {
  const end = Math.min(skip + pageRows, totalCount);
  return (
    <Pager
      text={`${count(Math.min(skip + 1, end))}–${count(end)} of ${count(totalCount)}`}
      previous={skip > 0 && (() => onSkip(Math.max(0, skip - pageRows)))}
      next={end < totalCount && (() => onSkip(end))}
    />
  );
}

interface Listed<Row> {
  rows: Row[];
  unanswered?: UnansweredBroker[];
}

interface PagedProps<Row> extends Pick<TableProps<Row>, "columns" | "empty" | "rowKey" | "selection"> {
  load: (
    page: { pageToken: string; pageSize: number },
    options: CallOptions,
  ) => Promise<Listed<Row> & { nextPageToken: string }>;
}

/** A list whose pages have tokens. Its `key` must change with what `load` asks for. */
export function PagedTable<Row>({ load, ...table }: PagedProps<Row>): VNode {
  const name = pageParam("page", table.columns);
  // The tokens of all pages up to this one, because none leads back.
  const tokens = new URLSearchParams(param(name)).getAll("");
  const setTokens = (tokens: string[]): void =>
    setParams({ [name]: String(new URLSearchParams(tokens.map((token) => ["", token]))) });
  const polled = usePoll((options) => load({ pageToken: tokens.at(-1) ?? "", pageSize: PAGE_ROWS }, options), tokens);
  const emptyPage = (isLast: boolean): VNode | undefined => {
    if (!isLast) return <Empty title="No results on this page">The next page may have more.</Empty>;
    if (tokens.length === 0) return table.empty;
    return <Empty title="No results on this page">The previous pages may have more.</Empty>;
  };
  const nextToken = polled.isStale ? undefined : polled.data?.nextPageToken;
  return (
    <>
      <Loaded polled={polled}>
        {({ rows, unanswered, nextPageToken }) => (
          <>
            <Unanswered brokers={unanswered} />
            <Table {...table} rows={rows} empty={emptyPage(nextPageToken === "")} />
          </>
        )}
      </Loaded>
      <Pager
        text={`Page ${tokens.length + 1}`}
        previous={tokens.length > 0 && (() => setTokens(tokens.slice(0, -1)))}
        next={nextToken ? () => setTokens([...tokens, nextToken]) : false}
      />
    </>
  );
}

interface StatsProps<Row> extends Pick<TableProps<Row>, "columns" | "empty" | "rowKey"> {
  noun: string;
  /** The first order: a field, with a minus for the highest first. */
  sort?: string;
  load: (
    page: Sorting & { nameContains: string; skip: number; pageSize: number },
    options: CallOptions,
  ) => Promise<Listed<Row> & { total?: Row; totalCount: number }>;
}

/** A list that the broker filters, sorts and sums. */
export function StatsTable<Row>({ noun, sort: firstSort = "name", load, empty, ...table }: StatsProps<Row>): VNode {
  const sort = param("sort") || firstSort;
  const page = {
    nameContains: param("q").trim(),
    sortBy: sort.replace("-", ""),
    descending: sort.startsWith("-"),
    skip: numberParam("skip") ?? 0,
    pageSize: PAGE_ROWS,
  };
  const polled = usePoll((options) => load(page, options), [page]);
  const unmatched = (
    <Empty title={`No ${noun} match`}>Try a shorter part of the name, or go to the previous page.</Empty>
  );
  return (
    <Card>
      <div class="bar">
        <ParamInput name="q" label={`Filter ${noun}`} isInstant />
        {polled.data && <span class="muted">{count(polled.data.totalCount)} total</span>}
      </div>
      <Loaded polled={polled}>
        {({ rows, total, totalCount, unanswered }) => (
          <>
            <Unanswered brokers={unanswered} />
            <Table
              {...table}
              rows={rows}
              total={totalCount > 1 ? total : undefined}
              sorting={page}
              empty={page.nameContains || page.skip ? unmatched : empty}
            />
            <CountedPager
              skip={page.skip}
              pageRows={PAGE_ROWS}
              totalCount={totalCount}
              onSkip={(skip) => setParams({ skip })}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
