import { call, seesCluster } from "../api.js";
import { h } from "../dom.js";
import { heading, message, muted } from "../ui/components.js";
import { pageSize, pager, prefixField, sessionTable } from "../ui/lists.js";
import { firstLock } from "../ui/states.js";

export const section = "sessions";

export const title = () => "Sessions";

export async function load({ prefix, cursor }) {
  const page = await call("ListSessions", { prefix, cursor, pageSize });
  return { ...page, filtered: Boolean(prefix || cursor) };
}

export function view(app, { sessions, nextCursor, filtered }) {
  const empty = filtered
    ? message(
        "search",
        h("h2", {}, "No matching session is open"),
        h("p", {}, "The search matches the start of a name."),
      )
    : firstLock("No session is open", app.user);
  return [
    heading("Sessions", { status: !seesCluster(app.user) && muted("Only your own. Find others through their locks.") }),
    h(
      "div",
      { class: "card", key: "list" },
      h("div", { class: "toolbar" }, prefixField(app, "Filter sessions by prefix")),
      sessions.length ? sessionTable(app.user, sessions) : empty,
      pager("sessions", app.params, nextCursor),
    ),
  ];
}
