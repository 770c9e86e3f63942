// What the console shows when it has no data, or only old data.

import { login } from "../api.js";
import { h, render } from "../dom.js";
import { printable, shellQuote, timeOfDay } from "../format.js";
import { href } from "../route.js";
import { clusterCard } from "./cluster.js";
import { heading, icon, message } from "./components.js";

const transientErrors = new Map([
  ["unreachable", "Cannot reach the server"],
  ["unavailable", "The cluster is unavailable"],
  ["resource_exhausted", "The server is limiting your requests"],
]);

/** Reports whether an error is transient, in which case the page keeps showing its last data. */
export const isTransient = (error) => transientErrors.has(error.code);

/** Returns the warning above data that could not be refreshed. */
export const outageBanner = (error, loadedAt) =>
  h(
    "p",
    { class: "callout waiting" },
    icon("alert"),
    h(
      "span",
      {},
      h("strong", {}, `${transientErrors.get(error.code)}. `),
      `This is the state at ${timeOfDay(loadedAt)}. Retrying.`,
    ),
  );

/** Returns the placeholder for a page whose first response has not arrived. */
export const loadingState = (title) => [
  heading(printable(title)),
  h("div", { class: "card loading", key: "loading", role: "status" }, "Loading…"),
];

/** Returns a page that consists of one message. */
export const fullPage = (iconName, title, ...content) =>
  h("div", { class: "card", key: title }, message(iconName, h("h1", {}, title), content));

const backLink = () => h("a", { class: "button", href: href("") }, "Go to the overview");

/** Returns the page for app.error. */
export function errorState({ error, user, cluster }) {
  const reason = h("p", {}, h("code", {}, printable(error.message)));
  if (error.code === "permission_denied") {
    const roles = Object.entries(user?.roles ?? {}).map(([prefix, role]) => `${role} on “${printable(prefix)}”`);
    const granted = roles.length > 0 && [h("p", {}, `Your roles: ${roles.join(", ")}.`), backLink()];
    return fullPage("denied", "Permission denied", reason, granted);
  }
  if (error.code === "invalid_argument") return fullPage("search", "This address is not valid", reason, backLink());
  if (!isTransient(error)) return fullPage("alert", "Cannot show this page", reason, backLink());
  const retrying = h("p", {}, "The page appears as soon as the server responds.");
  return [fullPage("alert", transientErrors.get(error.code), reason, retrying), cluster && clusterCard(cluster)];
}

/** Returns the form that asks for an API key. */
export function loginState() {
  const onsubmit = async (event) => {
    event.preventDefault();
    const input = event.target.elements.key;
    try {
      await login(input.value.trim());
    } catch (error) {
      render(document.getElementById("login-error"), `Cannot sign in: ${error.message}`);
      input.select();
    }
  };
  const input = h("input", { id: "key", type: "password", required: true, autocomplete: "off" });
  return fullPage(
    "lock",
    "Sign in",
    h("p", {}, "An operator can create an API key with ", h("code", {}, "lkactor key create"), "."),
    h(
      "form",
      { class: "login", onsubmit },
      h("label", { for: "key" }, "API key"),
      h("div", { class: "field" }, input),
      h("button", { class: "primary" }, "Sign in"),
      h("p", { id: "login-error", class: "bad", role: "alert" }),
    ),
  );
}

/** Returns the message for a server without locks or sessions, with a sample command to try. */
export function firstLock(title, user) {
  const prefix = Object.keys(user.roles).find((prefix) => user.roles[prefix] !== "viewer") ?? "";
  const lock = `${printable(prefix)}my-first-lock`;
  const defaultPort = location.protocol === "https:" ? 443 : 80;
  const command = [
    `lkactor run --server ${location.hostname}:${location.port || defaultPort}`,
    user.name && "--api-key-file api.key",
    `--lock ${shellQuote(lock)} -- sleep 60`,
  ];
  return message(
    "lock",
    h("h2", {}, title),
    h("p", {}, "Run a command under a lock, and it appears here."),
    h("pre", {}, command.filter(Boolean).join(" ")),
  );
}

/** The page for an address that names no page. */
export const unknownPage = {
  title: () => "Page not found",
  load: async () => null,
  view: () => fullPage("search", "Page not found", backLink()),
};
