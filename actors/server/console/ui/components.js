// The building blocks that all pages share. They know nothing about locks or sessions.

import { h } from "../dom.js";
import { timeZone } from "../format.js";

// Outlines on a grid of 16 by 16.
const icons = {
  alert: "M8 2 1.5 13.5h13zM8 6.5v3M8 11.5v.1",
  check: "M14 8A6 6 0 1 1 2 8a6 6 0 0 1 12 0zM5.5 8.2l1.8 1.8 3.2-3.6",
  clock: "M14 8A6 6 0 1 1 2 8a6 6 0 0 1 12 0zM8 4.5V8l2.3 1.5",
  cycle: "M2.5 7a5.6 5.6 0 0 1 10.3-2M13 2v3h-3M13.5 9a5.6 5.6 0 0 1-10.3 2M3 14v-3h3",
  denied: "M14 8A6 6 0 1 1 2 8a6 6 0 0 1 12 0zM3.8 3.8l8.4 8.4",
  lock: "M3.5 7h9v7h-9zM5.5 7V4.8a2.5 2.5 0 0 1 5 0V7",
  overview: "M2.5 2.5H7V8H2.5zM9.5 2.5h4v3h-4zM9.5 8h4v5.5h-4zM2.5 10.5H7v3H2.5z",
  search: "M11.5 7a4.5 4.5 0 1 1-9 0 4.5 4.5 0 0 1 9 0zM10.3 10.3 14 14",
  session: "M2 3h12v10H2zM4.8 6.3 6.8 8l-2 1.7M8.5 10h2.7",
};

/** Returns a decorative icon. */
export const icon = (name) =>
  h("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: icons[name] }));

/** Returns a label. The tone is "neutral", "good", "held", "waiting" or "bad". */
export const badge = (tone, ...text) => h("span", { class: `badge ${tone}` }, text);

/** Returns secondary text. */
export const muted = (...text) => h("span", { class: "muted" }, text);

/** Returns the placeholder for a missing value. */
export const none = () => h("span", { class: "muted none" }, "–");

/** Returns the top of a page. The parent is {text, href}. */
export const heading = (title, { parent, status, actions } = {}) =>
  h(
    "div",
    { class: "heading", key: "heading" },
    parent && h("div", { class: "parent" }, h("a", { href: parent.href }, parent.text)),
    h("div", { class: "title" }, h("h1", {}, title), status),
    h("div", { class: "zone muted" }, `Times in ${timeZone}`),
    actions && h("div", { class: "actions" }, actions),
  );

/** Returns a section with a title, and optionally a remark or link next to it. */
export const card = (title, aside, ...content) =>
  h(
    "section",
    { class: "card", key: title },
    h("div", { class: "card-head" }, h("h2", {}, title), aside && h("div", { class: "aside" }, aside)),
    content,
  );

/** Returns a line that replaces or follows the content of a card. */
export const note = (...text) => h("p", { class: "note" }, text);

/** Returns a main column and a narrower one, which small screens show one above the other. */
export const columns = (main, side) =>
  h(
    "div",
    { class: "columns", key: "columns" },
    h("div", { class: "stack" }, main),
    h("div", { class: "stack" }, side),
  );

/** Returns a list of [term, description] pairs. It skips the pairs that are false. */
export const facts = (pairs) =>
  h(
    "dl",
    { class: "facts" },
    pairs.filter(Boolean).map(([term, value]) => h("div", {}, h("dt", {}, term), h("dd", {}, value))),
  );

/**
 * Returns a row of large figures. Each is {label, value, remark, href}, where the last two are
 * optional.
 */
export const tiles = (items) =>
  h(
    "div",
    { class: "tiles", key: "tiles" },
    items.map(({ label, value, remark, href }) =>
      h(
        href ? "a" : "div",
        { class: "tile", href },
        h("span", {}, label),
        h("div", {}, h("strong", {}, value), remark && [" ", h("span", {}, remark)]),
      ),
    ),
  );

/**
 * Returns a table. Each column is [title, cell, className], where cell maps a row to its content.
 * Rows keep their elements, and thus the focus, as long as key returns the same string for them.
 */
export function table(rows, key, columns) {
  const shown = columns.filter(Boolean);
  const cells = (row) =>
    shown.map(([title, cell, className]) =>
      h("td", { class: className, "data-label": title }, h("div", {}, cell(row))),
    );
  const titles = shown.map(([title, , className]) => h("th", { scope: "col", class: className }, title));
  return h(
    "table",
    {},
    h("thead", {}, h("tr", {}, titles)),
    h(
      "tbody",
      {},
      rows.map((row) => h("tr", { key: key(row) }, cells(row))),
    ),
  );
}

/** Returns a message that stands in for a whole list or page. */
export const message = (iconName, title, ...content) =>
  h("div", { class: "message", key: "message" }, icon(iconName), title, content);
