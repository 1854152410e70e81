// Tables that sort and turn pages. At a phone's width each row becomes a block.
import { h, html, useState } from "./dom.js";
import { count } from "./format.js";
import { icon } from "./icons.js";
import { param, setParams } from "./router.js";
import { button } from "./ui.js";

/** @typedef {import("./dom.js").Child} Child */
/**
 * @template T
 * @typedef {object} Column
 * @property {string} title empty for a column of buttons
 * @property {(row: T) => Child} cell
 * @property {boolean} [number] aligned right, and sorted from the largest
 * @property {boolean} [wide] takes a whole line on a phone
 * @property {(row: T) => string | number | bigint} [value] the browser sorts by this
 * @property {string} [sort] the server sorts: a click sets `sort` and `order` in the URL
 */
/**
 * @template T
 * @typedef {object} TableOptions
 * @property {string} label for screen readers
 * @property {T[]} rows
 * @property {Column<T>[]} columns
 * @property {(row: T) => string | number} [key] keeps the focus in its row when rows move
 * @property {Child} [empty] shown if there are no rows
 * @property {import("./query.js").Paging} [paging] from `usePages`; without it the browser makes pages
 * @property {number} [pageRows]
 */

/**
 * @template T
 * @param {TableOptions<T>} options
 */
export const table = (options) =>
  h(/** @type {typeof Table<T>} */ (Table), { ...options, key: options.label, rowKey: options.key });

/**
 * @template T
 * @param {Omit<TableOptions<T>, "key"> & { rowKey: TableOptions<T>["key"] }} props
 */
function Table({ label, rows, columns, rowKey, empty, paging, pageRows = 50 }) {
  const [order, setOrder] = useState({ title: "", descending: false });
  const [wanted, setFirst] = useState(0);
  if (rows.length === 0 && empty && !paging?.back) return empty;

  const value = columns.find((column) => column.title === order.title)?.value;
  const sorted = value ? rows.toSorted((a, b) => compare(value(a), value(b)) * (order.descending ? -1 : 1)) : rows;
  const first = wanted < rows.length ? wanted : 0;
  const shown = paging ? sorted : sorted.slice(first, first + pageRows);
  const pages = paging ?? {
    first,
    count: shown.length,
    total: rows.length,
    back: first > 0 ? () => setFirst(first - pageRows) : undefined,
    next: first + pageRows < rows.length ? () => setFirst(first + pageRows) : undefined,
  };

  /** @param {Column<T>} column */
  const heading = (column) => {
    const { title, sort } = column;
    if (!sort && !column.value) {
      return html`<th scope="col" class=${classOf(column)}>${title || html`<span class="hidden">Actions</span>`}</th>`;
    }
    const active = sort ? sort === (param("sort") || columns[0].sort) : title === order.title;
    const isDown = sort ? param("order") === "desc" : order.descending;
    const descending = active ? !isDown : Boolean(column.number);
    const turn = () => (sort ? setParams({ sort, order: descending ? "desc" : "" }) : setOrder({ title, descending }));
    const direction = isDown ? "descending" : "ascending";
    return html`<th scope="col" class="sortable ${classOf(column)}" aria-sort=${active ? direction : undefined}>
      <button type="button" onClick=${turn}>${title}${active && icon(isDown ? "down" : "up")}</button>
    </th>`;
  };

  return html`<div class="table">
    <div class="table-scroll" tabindex="0" role="group" aria-label=${label}>
      <table aria-label=${label}>
        <thead><tr>${columns.map(heading)}</tr></thead>
        <tbody>
          ${shown.map(
            (row, index) => html`<tr key=${rowKey ? rowKey(row) : index}>
              ${columns.map((column) => html`<td class=${classOf(column)} data-label=${column.title}>${column.cell(row)}</td>`)}
            </tr>`,
          )}
        </tbody>
      </table>
    </div>
    ${
      (pages.back || pages.next || pages.count < pages.total) &&
      html`<div class="pager">
      <span class="muted">${count(pages.first + 1)}–${count(pages.first + pages.count)} of ${count(pages.total)}</span>
      ${button("Previous page", pages.back, { icon: "left", iconOnly: true, small: true })}
      ${button("Next page", pages.next, { icon: "right", iconOnly: true, small: true })}
    </div>`
    }
  </div>`;
}

/** @param {{ title: string, number?: boolean, wide?: boolean }} column */
const classOf = ({ title, number, wide }) => (title === "" ? "actions" : number ? "number" : wide ? "wide" : "");

/** @type {(a: string | number | bigint, b: string | number | bigint) => number} */
const compare = (a, b) => (a < b ? -1 : a > b ? 1 : 0);
