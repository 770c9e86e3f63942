
// The interactive timeline. Only the part in view is rendered, so the size of the DOM does not
// depend on the size of the log. Names are untrusted: set them with text(), never as HTML.

const ROW_HEIGHT = 22;
const AXIS_HEIGHT = 28;
const LANE_PADDING = 6;
const CHAR_WIDTH = 7.4; // an estimate, used to decide whether a label fits
const MAX_LISTED_PROBLEMS = 200;

const chart = JSON.parse(document.getElementById("data").textContent);
const viewport = document.getElementById("viewport");
const filter = document.getElementById("filter");
const svg = d3.select("#chart");
const paths = new Map(chart.symbols.map((symbol) => [symbol.kind, symbol.path]));

// An item is a bar or a marker.
for (const lane of chart.lanes) {
  lane.height = (lane.rows + stackProblems(lane)) * ROW_HEIGHT + 2 * LANE_PADDING;
  lane.items = [...lane.bars, ...lane.markers];
  for (const item of lane.items) {
    item.lane = lane;
    item.at ??= item.from;
  }
  lane.items.sort((a, b) => a.at - b.at);
}

// Gives each problem of one instant its own row below the bars, because no zoom could separate
// them. It returns the number of those rows.
function stackProblems(lane) {
  const counts = new Map(); // by time
  for (const marker of lane.markers.filter(({ problem, row }) => problem && row === lane.rows)) {
    const earlier = counts.get(marker.at) ?? 0;
    marker.row += earlier;
    counts.set(marker.at, earlier + 1);
  }
  return d3.max(counts.values()) ?? 1;
}

const zoneAt = (seconds) => chart.zones.findLast(({ from }) => from <= seconds) ?? chart.zones[0];

let lanes = []; // those that match the filter
let problems = []; // in those lanes, in time order
let selected = null;
let renderPending = false;

const fullScale = d3.scaleLinear().domain([chart.from, chart.to]);
const currentScale = () => d3.zoomTransform(svg.node()).rescaleX(fullScale);
const minVisibleSeconds = chart.wall ? 0.01 : 4;
const maxZoom = Math.max(1, (chart.to - chart.from) / minVisibleSeconds);
const zoom = d3.zoom()
  .scaleExtent([1, maxZoom])
  .filter((event) => (event.type === "wheel" ? event.ctrlKey || event.metaKey : !event.button))
  .on("zoom", scheduleRender);

function scheduleRender() {
  if (!renderPending) requestAnimationFrame(render);
  renderPending = true;
}

function add(parent, tag, attributes = {}) {
  const element = parent.append(tag);
  for (const [name, value] of Object.entries(attributes)) element.attr(name, value);
  return element;
}

const addText = (x, y, className, text) => add(svg, "text", { x, y: y + 4.5, class: className }).text(text);
const describe = (item) => item.events ?? [item.text, ...(item.cycle ?? [])];
const laneTop = (lane) => AXIS_HEIGHT + lane.top - viewport.scrollTop;
const rowCenter = (lane, row) => laneTop(lane) + LANE_PADDING + (row + 0.5) * ROW_HEIGHT;

function render() {
  renderPending = false;
  const { clientWidth: width, clientHeight: height } = viewport;
  const x = currentScale();
  const inView = lanes.filter((lane) => laneTop(lane) < height && laneTop(lane) + lane.height > 0);
  const ticks = axisTicks(x);

  svg.selectChildren().remove();
  for (const lane of inView.filter((lane) => lane.striped)) {
    add(svg, "rect", { class: "lane", y: laneTop(lane), width, height: lane.height });
  }
  for (const { at } of ticks) add(svg, "path", { class: "grid", d: `M${x(at)} 0V${height}` });

  for (const lane of inView) {
    renderLaneName(lane, x);
    const rowInView = (item) => rowCenter(lane, item.row) > 0 && rowCenter(lane, item.row) < height + ROW_HEIGHT;
    renderBars(lane.bars.filter(rowInView), x);
    renderMarkers(lane.markers.filter(rowInView), x);
  }
  if (selected && x(selected.to ?? selected.at) >= x.range()[0]) {
    const cx = Math.max(x(selected.at), x.range()[0]);
    add(svg, "circle", { class: "selected", cx, cy: rowCenter(selected.lane, selected.row), r: 10 });
  }

  add(svg, "rect", { class: "background", width, height: AXIS_HEIGHT });
  const units = chart.wall ? new Set(x.domain().map((at) => zoneAt(at).name)) : ["seconds"];
  addText(12, AXIS_HEIGHT / 2, "dim unit", [...units].join("/"));
  for (const { at, label } of ticks) addText(x(at), AXIS_HEIGHT / 2, "dim middle tick", label);
}

function renderLaneName(lane, x) {
  const maxChars = Math.floor((x.range()[0] - 24) / CHAR_WIDTH);
  const name = lane.name.length > maxChars ? `${lane.name.slice(0, maxChars - 1)}…` : lane.name;
  // While the lane scrolls out of view, its name stays just below the axis until the last row.
  const pinnedY = Math.min(AXIS_HEIGHT + 12, rowCenter(lane, lane.rows));
  const y = Math.max(rowCenter(lane, 0), pinnedY);
  addText(12, y, "name", name);
}

function axisTicks(x) {
  const count = Math.max(2, (x.range()[1] - x.range()[0]) / 120);
  if (!chart.wall) return x.ticks(count).filter(Number.isInteger).map((at) => ({ at, label: at }));

  // D3 knows only UTC and the browser's zone, so shift the times by the offset of the chart's zone.
  const { offset } = zoneAt(x.domain()[0]);
  const milliseconds = x.domain().map((seconds) => (seconds + offset) * 1000);
  const dates = d3.scaleUtc().domain(milliseconds).ticks(count);
  return dates.map((date) => {
    const at = date / 1000 - offset;
    const local = new Date(date.getTime() + (zoneAt(at).offset - offset) * 1000);
    const [day, time] = local.toISOString().replace(/(\.000)?Z/, "").split("T");
    return { at, label: time === "00:00:00" ? day : time };
  });
}

function makeInteractive(element, item) {
  element.classed("faded", !item.matches).on("click", () => select(item));
  element.append("title").text(describe(item).join("\n"));
}

function renderBars(bars, x) {
  const [left, right] = x.range();
  const drawnUntil = []; // per row; of the bars within two pixels, only the first is drawn
  for (const bar of bars) {
    const from = Math.max(x(bar.from), left);
    const to = Math.min(x(bar.to), right);
    if (to < from || to < drawnUntil[bar.row]) continue;
    drawnUntil[bar.row] = to + 2;

    const y = rowCenter(bar.lane, bar.row);
    const rect = add(svg, "rect", {
      class: `bar color${bar.color}`,
      x: from,
      y: y - ROW_HEIGHT / 2 + 1,
      width: Math.max(to - from, 1),
      height: ROW_HEIGHT - 2,
      rx: 3,
    });
    rect.classed("wait", bar.wait).classed("shared", bar.shared).classed("stalled", bar.outage);
    rect.classed("size", bar.size);
    makeInteractive(rect, bar);

    const label = [bar.label, bar.client].find((text) => text.length * CHAR_WIDTH + 12 <= to - from);
    if (label) addText(from + 7, y, bar.matches ? "" : "faded", label);
  }
}

function renderMarkers(markers, x) {
  const [left, right] = x.range();
  const drawnAt = new Map(); // by row and kind, to skip markers that would overlap
  const labelLimits = []; // per row below the bars: where the next marker starts
  for (const marker of markers.toReversed()) {
    const at = x(marker.at);
    const key = `${marker.row} ${marker.kind} ${marker.problem} ${marker.matches}`;
    const overlapsNext = drawnAt.get(key) - at < 8;
    if (at < left || at > right || overlapsNext) continue;
    drawnAt.set(key, at);

    const y = rowCenter(marker.lane, marker.row);
    const path = add(svg, "path", { class: `symbol ${marker.kind}`, d: paths.get(marker.kind) });
    path.attr("transform", `translate(${at} ${y})`);
    makeInteractive(path, marker);

    if (marker.row < marker.lane.rows) continue;
    const labelFits = marker.label && at + marker.label.length * CHAR_WIDTH + 16 < (labelLimits[marker.row] ?? right);
    if (labelFits && marker.matches) {
      addText(at + 10, y, `${marker.kind}-label`, marker.label);
    }
    labelLimits[marker.row] = at;
  }
}

// select shows the details of an item and scrolls it into view. null clears the selection.
function select(item) {
  selected = item;
  const details = d3.select("#details").text("");
  if (item) {
    details.append("h2").text(item.lane.name);
    details.append("ul").selectAll("li").data(describe(item)).join("li").text((line) => line);

    const y = rowCenter(item.lane, item.row);
    if (y < AXIS_HEIGHT + ROW_HEIGHT || y > viewport.clientHeight - ROW_HEIGHT) {
      viewport.scrollTop += y - viewport.clientHeight / 2;
    }
    const [from, to] = currentScale().domain();
    const end = item.to ?? item.at;
    if (end < from || item.at > to) svg.call(zoom.translateTo, fullScale(item.at), 0);
  }
  scheduleRender();
}

function applyFilter() {
  const query = filter.value.trim().toLowerCase();
  const matches = (name) => name.toLowerCase().includes(query);
  for (const lane of chart.lanes) {
    for (const item of lane.items) {
      item.matches = item.anyName || [lane.name, item.client, ...(item.names ?? [])].some(matches);
    }
  }

  lanes = chart.lanes.filter((lane) => lane.items.some((item) => item.matches));
  let top = 0;
  lanes.forEach((lane, i) => {
    lane.top = top;
    lane.striped = i % 2 === 0;
    top += lane.height;
  });

  problems = lanes.flatMap((lane) => lane.markers.filter((marker) => marker.problem && marker.matches));
  problems.sort((a, b) => a.at - b.at);
  listProblems();
  select(selected?.matches ? selected : null);
  resize();
}

function listProblems() {
  const panel = d3.select("#problems").text("");
  const none = lanes.length ? "No problems among these events" : "No lock or client matches";
  panel.append("h2").text(problems.length ? `Problems (${problems.length})` : none);
  const listed = problems.slice(0, MAX_LISTED_PROBLEMS);
  const rows = panel.append("ul").selectAll("li").data(listed).join("li");
  const buttons = rows.append("button").on("click", (_, problem) => select(problem));
  buttons.append("strong").text((problem) => problem.lane.name);
  buttons.append("span").text((problem) => problem.text);
  d3.select("#next-problem").property("disabled", problems.length === 0);
}

function resize() {
  const { clientWidth: width, clientHeight: height } = viewport;
  const longestName = d3.max(chart.lanes, (lane) => lane.name.length);
  const namesWidth = Math.max(longestName, 8) * CHAR_WIDTH + 32;
  const left = Math.min(namesWidth, width * 0.3);
  const right = width - 30;
  fullScale.range([left, right]);
  zoom.extent([[left, 0], [right, height]]).translateExtent([[left, -Infinity], [right, Infinity]]);
  const contentHeight = AXIS_HEIGHT + d3.sum(lanes, (lane) => lane.height);
  d3.select("#spacer").style("height", `${Math.max(0, contentHeight - height)}px`);
  scheduleRender();
}

function stepProblem(direction) {
  if (problems.length === 0) return;
  const current = problems.indexOf(selected);
  if (current < 0) {
    select(direction > 0 ? problems[0] : problems.at(-1));
  } else {
    select(problems.at((current + direction) % problems.length));
  }
}

function stepItem(direction) {
  const lane = selected?.lane ?? lanes[0];
  const items = lane?.items.filter((item) => item.matches) ?? [];
  const next = items[items.indexOf(selected) + direction];
  select(next ?? selected);
}

// stepLane selects the item in the neighboring lane that is closest in time.
function stepLane(direction) {
  const lane = lanes[lanes.indexOf(selected?.lane) + direction];
  if (!lane) return;
  const items = lane.items.filter((item) => item.matches);
  const distance = (item) => Math.abs(item.at - (selected?.at ?? chart.from));
  select(d3.least(items, distance));
}

// zoomBy zooms around the selected item, or else around the center of the view.
function zoomBy(factor) {
  const x = currentScale();
  const center = selected ? [x(selected.at), 0] : null;
  svg.call(zoom.scaleBy, factor, center);
}

const shortcuts = {
  ArrowLeft: () => stepItem(-1),
  ArrowRight: () => stepItem(1),
  ArrowUp: () => stepLane(-1),
  ArrowDown: () => stepLane(1),
  n: () => stepProblem(1),
  p: () => stepProblem(-1),
  "+": () => zoomBy(2),
  "-": () => zoomBy(0.5),
  0: () => svg.call(zoom.transform, d3.zoomIdentity),
  "/": () => filter.focus(),
  Escape: () => {
    filter.value = "";
    selected = null;
    applyFilter();
  },
};

document.addEventListener("keydown", (event) => {
  if (event.target === filter && event.key === "Enter") viewport.focus();
  const typing = event.target === filter && event.key !== "Escape";
  const scrollingPanel = event.target.closest("aside") && event.key.startsWith("Arrow");
  const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
  if (typing || scrollingPanel || hasModifier) return;
  const shortcut = shortcuts[event.key];
  if (!shortcut) return;
  event.preventDefault();
  shortcut();
});
for (const [id, key] of [["zoom-in", "+"], ["zoom-out", "-"], ["zoom-reset", "0"], ["next-problem", "n"]]) {
  document.getElementById(id).addEventListener("click", shortcuts[key]);
}
filter.addEventListener("input", applyFilter);
viewport.addEventListener("scroll", scheduleRender);
new ResizeObserver(resize).observe(viewport);

d3.select("#scope").text(chart.scope);
for (const symbol of chart.symbols) {
  const entry = d3.select("#legend").append("li");
  const icon = add(entry, "svg", { viewBox: "-10 -7 20 14" });
  add(icon, "path", { class: `symbol ${symbol.kind}`, d: symbol.path });
  entry.append("span").text(symbol.legend);
}
svg.call(zoom);
applyFilter();
