import { logout } from "../api.js";
import { h } from "../dom.js";
import { apiKey } from "../key.js";
import { href } from "../route.js";
import { clusterHealth } from "./cluster.js";
import { icon } from "./components.js";
import { name } from "./names.js";

const sections = [
  { page: "", text: "Overview", iconName: "overview" },
  { page: "jobs", text: "Jobs", iconName: "check" },
  { page: "locks", text: "Locks", iconName: "lock" },
  { page: "sessions", text: "Sessions", iconName: "session" },
  { page: "problems", text: "Problems", iconName: "alert" },
];

/** Returns the bar at the top of every page. */
export function header(app, section) {
  const brand = h("a", { class: "brand", href: href("") }, h("img", { src: "console/logo.svg", alt: "" }), "lkactor");
  if (app.error?.code === "unauthenticated") return brand;
  const links = sections.map(({ page, text, iconName }) =>
    h("a", { href: href(page), "aria-current": page === section && "page" }, icon(iconName), text),
  );
  const nav = h("nav", { "aria-label": "Main" }, links);
  return [brand, nav, searchForm(), status(app), app.user?.name && userMenu(app)];
}

function searchForm() {
  const onsubmit = (event) => {
    event.preventDefault();
    location.hash = href("search", { contains: event.target.elements.search.value.trim() });
  };
  return h(
    "form",
    { class: "field", role: "search", "aria-label": "Jobs, locks and sessions", onsubmit },
    icon("search"),
    h("input", {
      id: "search",
      placeholder: "Find a job or lock",
      "aria-label": "Find a job, lock or session by name",
      "aria-keyshortcuts": "/",
      autocomplete: "off",
      spellcheck: "false",
    }),
    h("kbd", { "aria-hidden": "true" }, "/"),
  );
}

function connectionState({ user, cluster, error }) {
  if (error?.code === "unreachable") return { tone: "bad", text: "Disconnected" };
  if (cluster) return clusterHealth(cluster);
  if (error?.code === "unavailable") return { tone: "bad", text: "Unavailable" };
  if (!user) return { tone: "neutral", text: "Connecting" };
  return { tone: "good", text: "Connected" };
}

function status(app) {
  const state = connectionState(app);
  return h("span", { class: "status" }, h("span", { class: `dot ${state.tone}` }), state.text);
}

function userMenu(app) {
  // A page cannot make the browser stop sending a client certificate.
  const signOut = apiKey() !== null && h("button", { onclick: logout }, "Sign out");
  return h("div", { class: "user" }, name(app.user.name), signOut);
}
