import { call } from "../api.js";
import { h } from "../dom.js";
import { card, heading } from "../ui/components.js";
import { pageSize } from "../ui/lists.js";
import { problemList } from "../ui/problems.js";

export const section = "problems";

export const title = () => "Problems";

export const load = () => call("ListProblems", { pageSize });

export function view(app, { deadlocks, expiries, rejectedWrites }) {
  const list = (title, events) =>
    card(title, events.length === pageSize && `Latest ${pageSize}`, problemList(events, expiries, "None recently."));
  return [
    heading("Problems"),
    h(
      "div",
      { class: "thirds top", key: "lists" },
      list("Deadlocks", deadlocks),
      list("Expired leases", expiries),
      list("Rejected writes", rejectedWrites),
    ),
  ];
}
