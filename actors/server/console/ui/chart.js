import { h } from "../dom.js";
import { duration, timeBefore } from "../format.js";

/**
 * Returns an area chart of values that are period seconds apart, oldest first. Each series is
 * {label, values, className}. The function format converts a value to text, and scale converts it
 * to a relative height.
 */
export function chart(app, series, { period, format, scale = (value) => value, caption }) {
  const length = series[0].values.length;
  const peak = Math.max(...series.flatMap(({ values }) => values));
  const fullHeight = scale(peak) || 1;
  const y = (value) => (1 - scale(value) / fullHeight).toFixed(3);

  const areas = series.map(({ values, className }) => {
    const line = values.map((value, i) => `${i ? "L" : "M"}${i} ${y(value)}`).join("");
    return [
      h("path", { class: `area ${className}`, d: `${line}V1H0z` }),
      h("path", { class: `line ${className}`, d: line }),
    ];
  });
  const tooltips = Array.from({ length }, (_, i) => {
    const text = series.map(({ label, values }) => `${label} ${format(values[i])}`).join(", ");
    const age = (length - i) * period;
    return h("rect", { x: i - 0.5, width: 1, height: 1 }, h("title", {}, `${timeBefore(app, age)}: ${text}`));
  });

  const span = duration(length * period);
  const summary = `${series[0].label} over the last ${span}, with a peak of ${format(peak)}`;
  return h(
    "div",
    { class: "chart", role: "img", "aria-label": summary },
    h("div", { class: "peak" }, peak > 0 && format(peak)),
    h("svg", { viewBox: `0 0 ${length - 1} 1`, preserveAspectRatio: "none" }, areas, tooltips),
    h(
      "div",
      { class: "axis" },
      [timeBefore(app, length * period), caption, "now"].map((text) => h("span", {}, text)),
    ),
  );
}
