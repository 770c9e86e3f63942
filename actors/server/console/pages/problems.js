// The page of recent deadlocks, expiries, revocations and rejected writes.

import { call } from "../api.js";
import { h } from "../dom.js";
import { card, heading, note } from "../ui/components.js";
import { pageSize } from "../ui/lists.js";
import { problemList } from "../ui/problems.js";

export const section = "problems";

export const title = () => "Problems";

export const load = () => call("ListProblems", { pageSize });

export function view(app, { deadlocks, expiries, revocations, rejectedWrites }) {
  const list = (title, events, remark) =>
    card(
      title,
      events.length === pageSize && `Latest ${pageSize}`,
      problemList(events, expiries, "None recently."),
      remark && note(remark),
    );
  return [
    heading("Problems"),
    h(
      "div",
      { class: "halves top", key: "lists" },
      list("Deadlock victims", deadlocks),
      list("Expired leases", expiries),
      list("Revoked leases and waits", revocations),
      list("Rejected writes", rejectedWrites, "Covers only the built-in store, not what your own stores reject."),
    ),
  ];
}
