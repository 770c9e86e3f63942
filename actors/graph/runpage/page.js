// This script refreshes the page in place, and keeps the focus, the open lists and the scroll
// positions. Without scripts, the browser reloads the whole page instead.

const interval = document.documentElement.dataset.refresh * 1000;
const notice = document.getElementById("notice");
const opened = new Map(); // by the ID of a list, which may be absent from some refreshes
let isRefreshing = false;

// keyOf identifies a focusable element across refreshes.
const keyOf = (e) => [e.tagName, e.getAttribute("href"), !e.closest(".alert"), e.closest("[id]")?.id].join();

function replace(main, fresh) {
  const focused = main.contains(document.activeElement) && keyOf(document.activeElement);
  const { scrollLeft = 0, scrollTop = 0 } = main.querySelector("#grid") ?? {};
  const { scrollX, scrollY } = window;
  for (const list of main.querySelectorAll("details")) opened.set(list.id, list.open);
  for (const list of fresh.querySelectorAll("details")) list.open = opened.get(list.id) ?? list.open;
  main.replaceWith(fresh);
  fresh.querySelector("#grid")?.scrollTo(scrollLeft, scrollTop);
  [...fresh.querySelectorAll("a, summary, #grid")].find((e) => keyOf(e) === focused)?.focus({ preventScroll: true });
  scrollTo(scrollX, scrollY);
}

async function refresh() {
  if (document.hidden || isRefreshing) return;
  isRefreshing = true;
  let problem = "Its server has not answered.";
  try {
    const response = await fetch(location.origin + location.pathname + location.search, { signal: AbortSignal.timeout(20_000) });
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    // A proxy may have answered with an error, or with a page for signing in.
    problem = page.getElementById("problem")?.textContent ?? "Reload it to see why.";
    if (!page.getElementById("notice") || (!response.ok && !document.getElementById("problem"))) throw new Error(problem);
    const main = document.querySelector("main");
    const isSelected = getSelection().type === "Range" && getSelection().containsNode(main, true);
    notice.textContent = isSelected ? "This page is not refreshed while text is selected." : "";
    if (!isSelected) replace(main, page.querySelector("main"));
  } catch {
    notice.textContent = `This page could not be refreshed, so it may be out of date. ${problem}`;
  }
  isRefreshing = false;
}

setInterval(refresh, interval);
document.addEventListener("visibilitychange", refresh);

// On a narrow screen, the first run that needs attention may be beyond the edge of the grid.
const grid = document.getElementById("grid");
const urgent = grid?.querySelector("thead :is(.failed, .silent, .retrying)");
if (urgent) grid.scrollLeft = urgent.getBoundingClientRect().right + urgent.offsetWidth - grid.getBoundingClientRect().right;
