// The entry point. It owns all state, polls the server for the current page, and renders after
// every change.
//
// A page is a module with these exports:
//   section          the item of the navigation bar that it belongs to
//   forms            the forms of its parameters, if any are restricted; see checkParams
//   title(app, data) its name; data is undefined while it loads
//   load(params)     fetches its data
//   view(app, data)  returns its content

import { call, callAdmin, ignore, seesCluster, serverNow } from "./api.js";
import { render } from "./dom.js";
import { printable } from "./format.js";
import { expireJobSearch, onJobSearchChange, stopJobSearch } from "./jobsearch.js";
import { onAPIKeyChange } from "./key.js";
import * as deadlock from "./pages/deadlock.js";
import * as jobs from "./pages/jobs.js";
import * as lock from "./pages/lock.js";
import * as locks from "./pages/locks.js";
import * as overview from "./pages/overview.js";
import * as problems from "./pages/problems.js";
import * as search from "./pages/search.js";
import * as session from "./pages/session.js";
import * as sessions from "./pages/sessions.js";
import { poll } from "./poll.js";
import { checkParams, currentRoute, href } from "./route.js";
import { leavePage, restoreScroll } from "./scroll.js";
import { header } from "./ui/header.js";
import { errorState, isTransient, loadingState, loginState, outageBanner, unknownPage } from "./ui/states.js";

const pages = new Map(
  Object.entries({ "": overview, jobs, locks, lock, sessions, session, problems, deadlock, search }),
);

/** The state and actions that are available to views. */
const app = {
  /** The parameters in the URL. */
  params: {},
  /** The response of GetUser, once it is known. */
  user: undefined,
  /** The cluster's status. It is null for an in-memory server, and undefined if it is unknown. */
  cluster: undefined,
  /** The server's time in milliseconds when the page's data was loaded. */
  loadedAt: undefined,
  /** Why the last attempt to load the page failed, if it did. */
  error: undefined,
  /** Loads the page again without waiting for the next poll. */
  reload,
  /** Changes parameters, keeping the focus and adding nothing to the browser's history. */
  setParams(changes) {
    app.params = { ...app.params, ...changes };
    history.replaceState(history.state, "", href(currentRoute().page, app.params));
    reload();
  },
};

let page;
let loaded; // {data} of the last successful load
let stopPage;
let stopCluster;

function draw() {
  const title = needsLogin() ? "Sign in" : page.title(app, loaded?.data);
  document.title = `${printable(title)} · lkactor`;
  render(document.getElementById("header"), header(app, page.section));
  render(document.getElementById("banner"), loaded && app.error && outageBanner(app.error, app.loadedAt));
  render(document.getElementById("page"), content(title));
}

const needsLogin = () => app.error?.code === "unauthenticated";

function content(title) {
  if (needsLogin()) return loginState();
  if (loaded) return page.view(app, loaded.data);
  return app.error ? errorState(app) : loadingState(title);
}

async function loadPage() {
  checkParams(app.params, page.forms);
  return page.load(app.params);
}

function reload() {
  stopPage?.();
  stopPage = poll(async () => {
    const [user, data] = await Promise.allSettled([call("GetUser"), loadPage()]);
    app.user = user.value ?? app.user;
    const error = user.reason ?? data.reason;
    if (error) throw error;
    return data.value;
  }, onLoad);
}

function onLoad({ value, error }) {
  const isBack = !error && ["unreachable", "unavailable"].includes(app.error?.code);
  if (isBack) expireJobSearch();
  app.error = error;
  if (!error) {
    loaded = { data: value };
    app.loadedAt = serverNow();
  } else if (!isTransient(error)) {
    loaded = undefined;
  }
  if (needsLogin()) {
    app.user = undefined;
    stopPage(); // stop polling, because the server logs every failed login
  }
  pollCluster(app.user !== undefined && seesCluster(app.user));
  draw();
  if (loaded) restoreScroll();
  document.getElementById("key")?.focus();
}

// The cluster status has its own poll, for two reasons: it is slow if a member is frozen, and it is
// available even without a leader.
function pollCluster(enabled) {
  if (!enabled) {
    stopCluster?.();
    stopCluster = undefined;
    app.cluster = undefined;
    return;
  }
  if (stopCluster) return;

  const load = () => callAdmin("GetClusterStatus").catch(ignore("failed_precondition"));
  stopCluster = poll(load, ({ value }) => {
    app.cluster = value === null ? null : value?.cluster;
    draw();
  });
}

function navigate() {
  const route = currentRoute();
  const next = pages.get(route.page) ?? unknownPage;
  if (next !== page) stopJobSearch(); // paging through an answer needs no new search
  page = next;
  app.params = route.params;
  app.error = undefined;
  loaded = undefined;
  document.getElementById("dialog").close();
  draw();
  reload();
}

addEventListener("hashchange", () => {
  leavePage();
  navigate();
  document.getElementById("main").focus({ preventScroll: true });
});

addEventListener("keydown", (event) => {
  const isShortcut = event.key === "/" && !event.ctrlKey && !event.metaKey;
  if (isShortcut && !event.target.closest("input, dialog")) {
    event.preventDefault();
    document.getElementById("search")?.select();
  }
});

onAPIKeyChange(() => {
  app.user = undefined;
  stopJobSearch();
  navigate();
});

onJobSearchChange(draw);

navigate();
