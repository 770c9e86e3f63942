import { call } from "../api.js";
import { h } from "../dom.js";
import { heading, message } from "../ui/components.js";
import { lockTable, pageSize, pager, prefixField } from "../ui/lists.js";
import { firstLock } from "../ui/states.js";

export const section = "locks";

export const title = () => "Locks";

export async function load({ prefix, cursor, contended }) {
  const page = await call("ListLocks", { prefix, cursor, contended: Boolean(contended), pageSize });
  return { ...page, filtered: Boolean(prefix || cursor || contended) };
}

export function view(app, { locks, nextCursor, filtered }) {
  const toggle = (text, contended) => {
    const pressed = String(Boolean(app.params.contended) === Boolean(contended));
    return h("button", { "aria-pressed": pressed, onclick: () => app.setParams({ contended, cursor: "" }) }, text);
  };
  const empty = filtered
    ? message(
        "search",
        h("h2", {}, "No matching lock is in use"),
        h("p", {}, "The search matches the start of a name."),
      )
    : firstLock("No lock is in use", app.user);
  return [
    heading("Locks"),
    h(
      "div",
      { class: "card", key: "list" },
      h(
        "div",
        { class: "toolbar" },
        prefixField(app, "Filter locks by prefix"),
        h("div", { class: "toggle" }, toggle("All", ""), toggle("Contended", "1")),
      ),
      locks.length ? lockTable(locks) : empty,
      pager("locks", app.params, nextCursor),
    ),
  ];
}
