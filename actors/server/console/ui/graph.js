// Draws a directed acyclic graph in layers, from top to bottom. Nodes are HTML, so their text can
// be selected and their links focused. Edges are SVG, drawn behind them. Vertical positions are in
// pixels, and horizontal positions are fractions of the width.

import { h } from "../dom.js";
import { percent } from "../format.js";
import { icon } from "./components.js";
import { hidden, lockLink, name, sessionLink } from "./names.js";

const sessionHeight = 46;
const lockHeight = 24;
const straightGap = 22;
const branchGap = 56;
const minColumnWidth = 108;

/**
 * Returns a node with the name and host of a session. The tone is a CSS class, and tag a short
 * remark.
 */
export function sessionNode(session, { via, detail, tone = "", tag }) {
  const details = [session.metadata.host && name(session.metadata.host), detail].filter(Boolean);
  const content = [
    h("div", { class: "who" }, sessionLink(session), tag && h("span", { class: "tag" }, tag)),
    h(
      "div",
      { class: "detail" },
      details.map((part, i) => [i > 0 && " · ", part]),
    ),
  ];
  return { className: `session ${tone}`, height: sessionHeight, via, content };
}

/** Returns a node for a lock that a session waits for. */
export const lockNode = (lock, isRedacted) => ({
  className: "pill",
  height: lockHeight,
  via: "waits for",
  content: [icon("lock"), isRedacted ? hidden() : lockLink(lock)],
});

/** Returns a node that stands for something other than one session. */
export const textNode = (via, content, tone = "") => ({
  className: `session summary ${tone}`,
  height: sessionHeight,
  via,
  content: h("div", {}, content),
});

/**
 * Returns the drawing of nodes, a Map by ID, and edges, a list of [from, to]. With loop set, one
 * more edge leads from the bottom back to the top.
 */
export function graph(label, nodes, edges, { loop = false } = {}) {
  const { layers, segments } = arrange(nodes, edges);
  const boxes = place(layers, nodes);
  const bottoms = [...boxes.values()].map((box) => box.bottom);
  const height = Math.max(...bottoms);

  const paths = segments.map(([from, to]) => {
    const a = boxes.get(from);
    const b = boxes.get(to);
    const turn = Math.max(a.bottom, b.top - straightGap); // the rest is straight, and leaves space for the label
    const middle = (a.bottom + turn) / 2;
    const end = nodes.has(to) ? b.top + b.slack : b.bottom;
    const curve = `C${a.x} ${middle} ${b.x} ${middle} ${b.x} ${turn}`;
    return h("path", { d: `M${a.x} ${a.bottom - a.slack}V${a.bottom}${curve}V${end}` });
  });
  const targets = new Set(edges.map(([, to]) => to));
  const items = layers
    .flat()
    .filter((id) => nodes.has(id))
    .map((id) => nodeElement(id, nodes.get(id), boxes.get(id), targets.has(id)));

  const columns = Math.max(...layers.map((layer) => layer.length));
  const style = { height: `${height}px`, minWidth: `${columns * minColumnWidth}px` };
  return h(
    "div",
    { class: "graph", role: "group", "aria-label": label },
    h(
      "div",
      { class: loop ? "canvas loop" : "canvas", style },
      h("svg", { viewBox: `0 0 1 ${height}`, preserveAspectRatio: "none", "aria-hidden": "true" }, paths),
      h("ol", {}, items),
    ),
  );
}

function nodeElement(id, node, box, isTarget) {
  const style = {
    left: percent(box.x - box.width / 2),
    width: percent(box.width),
    top: `${box.top + box.slack}px`,
    height: `${node.height}px`,
  };
  return h(
    "li",
    { key: id, style },
    isTarget && h("span", { class: "via" }, node.via),
    h("div", { class: `node ${node.className}` }, node.content),
  );
}

// Places every node below its predecessors. An edge that spans several layers gets an empty slot in
// each layer on the way, so that it crosses no node.
function arrange(nodes, edges) {
  const depths = new Map();
  const depth = (id) => {
    if (!depths.has(id)) {
      depths.set(id, 0); // ends the recursion if responses from different moments form a cycle
      const incoming = edges.filter(([, to]) => to === id);
      const candidates = incoming.map(([from]) => depth(from) + 1);
      depths.set(id, Math.max(0, ...candidates));
    }
    return depths.get(id);
  };

  const layers = [];
  const addToLayer = (i, id) => {
    layers[i] ??= [];
    if (!layers[i].includes(id)) layers[i].push(id);
  };
  for (const id of nodes.keys()) addToLayer(depth(id), id);

  const segments = edges.flatMap(([from, to]) => {
    const stops = [from];
    for (let i = depth(from) + 1; i < depth(to); i++) {
      const slot = `${i} ${to}`;
      addToLayer(i, slot);
      stops.push(slot);
    }
    return stops.map((stop, i) => [stop, stops[i + 1] ?? to]);
  });
  return { layers: layers.filter(Boolean), segments };
}

// Returns the box of each node and slot. Slack is the space above and below a node that is shorter
// than its layer.
function place(layers, nodes) {
  const boxes = new Map();
  let top = 0;
  layers.forEach((layer, i) => {
    const heights = layer.map((id) => nodes.get(id)?.height ?? 0);
    const height = Math.max(...heights);
    const width = 1 / layer.length;
    layer.forEach((id, column) => {
      const slack = nodes.has(id) ? (height - heights[column]) / 2 : 0;
      boxes.set(id, { x: (column + 0.5) * width, width, top, bottom: top + height, slack });
    });
    const isStraight = layer.length === 1 && layers[i + 1]?.length === 1;
    top += height + (isStraight ? straightGap : branchGap);
  });
  return boxes;
}
