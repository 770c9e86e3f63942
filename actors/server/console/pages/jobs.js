// How each job's runs went, as "lkactor jobs" tells it. If the filter selects one job, the page
// lists that job's runs too.

import { h } from "../dom.js";
import { count } from "../format.js";
import { searchJobs } from "../jobsearch.js";
import { href, wholeNumber } from "../route.js";
import { card, heading, icon } from "../ui/components.js";
import { jobTable, runTable, searchNotes, searchStatus } from "../ui/jobs.js";
import { paged } from "../ui/lists.js";

export const section = "jobs";

export const forms = { cursor: wholeNumber, runs: wholeNumber };

export const title = () => "Jobs";

export const load = async ({ contains = "" }) => searchJobs(contains.trim());

// Unlike other filters, this one waits for Enter, because each search reads the history.
function filter({ contains = "" }) {
  const onsubmit = (event) => {
    event.preventDefault();
    location.hash = href("jobs", { contains: event.target.elements.job.value.trim() });
  };
  const input = h("input", {
    id: "job",
    value: contains,
    placeholder: "Name contains",
    "aria-label": "Name contains",
    autocomplete: "off",
    autocapitalize: "off",
    spellcheck: "false",
  });
  const field = h("div", { class: "field" }, icon("search"), input);
  return h("form", { class: "toolbar", onsubmit }, field, h("button", {}, "Search"));
}

function runsCard(params, { runs }) {
  const { shown, controls } = paged("jobs", params, "runs", runs);
  return card("Runs", `The latest ${count(runs.length, "run")}`, runTable(shown), controls);
}

export function view({ params }, search) {
  const { jobs = [], runs = [] } = search.answer ?? {};
  const { shown, controls } = paged("jobs", params, "cursor", jobs);
  const emptyText = params.contains ? "No matching job has run" : "No job has run";
  return [
    heading("Jobs", { status: searchStatus(search) }),
    h(
      "div",
      { class: "card", key: "list" },
      filter(params),
      jobs.length > 0 && jobTable(shown),
      searchNotes(search, !jobs.length && emptyText),
      controls,
    ),
    runs.length > 0 && runsCard(params, search.answer),
  ];
}
