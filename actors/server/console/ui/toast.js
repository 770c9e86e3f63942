import { h, render } from "../dom.js";

const visibleMillis = 8000;

let timer;

/** Announces the outcome of an action for a few seconds. The tone is "good" or "bad". */
export function toast(tone, ...text) {
  const element = document.getElementById("toast");
  render(element, h("p", { class: tone }, text));
  clearTimeout(timer);
  timer = setTimeout(() => render(element, []), visibleMillis);
}
