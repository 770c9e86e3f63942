// Views build a complete tree with h, and render applies only the differences to the document.

const svgTags = new Set(["svg", "path", "rect", "title"]);
const handlers = ["onclick", "oninput", "onsubmit"];

/**
 * Returns an element. Strings become text and are never parsed. Nested arrays of children are
 * flattened, and false, null, undefined and "" are skipped. The attribute "key" identifies an
 * element among its siblings across renders.
 */
export function h(tag, attributes, ...children) {
  const element = svgTags.has(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value === false || value === undefined) continue;
    if (name === "style") {
      Object.assign(element.style, value); // the content security policy forbids the attribute
    } else if (name === "key") {
      element.dataset.key = value;
    } else if (handlers.includes(name)) {
      element[name] = value;
    } else {
      element.setAttribute(name, value === true ? "" : value);
    }
  }
  const shown = children.flat(Infinity).filter((child) => child || child === 0);
  element.append(...shown);
  return element;
}

/**
 * Replaces the children of parent with content. It reuses existing nodes, which preserves focus,
 * selection and scroll positions.
 */
export function render(parent, content) {
  patchChildren(parent, h("div", {}, content));
}

function patchChildren(parent, template) {
  const unused = Map.groupBy(parent.childNodes, matchKey);
  const wanted = [...template.childNodes].map((next) => {
    const old = unused.get(matchKey(next))?.shift();
    return old ? patch(old, next) : next;
  });
  for (const node of [...unused.values()].flat()) node.remove();

  wanted.forEach((node, i) => {
    // Moving a node drops its focus and selection, so its siblings move around it instead.
    if (node.parentNode === parent && isInUse(node)) {
      while (parent.childNodes[i] !== node) parent.childNodes[i].remove();
    } else if (parent.childNodes[i] !== node) {
      parent.insertBefore(node, parent.childNodes[i] ?? null);
    }
  });
}

// An old node is reused only for a new node with the same match key.
const matchKey = (node) => `${node.nodeName} ${node.dataset?.key ?? ""}`;

const isInUse = (node) => node.contains(document.activeElement) || node.contains(getSelection().anchorNode);

function patch(old, next) {
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== next.data) old.data = next.data;
    return old;
  }
  for (const name of old.getAttributeNames()) {
    if (!next.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) === value) continue;
    if (name === "style") old.style.cssText = value;
    else old.setAttribute(name, value);
    if (name === "value" && old !== document.activeElement) old.value = value;
  }
  for (const name of handlers) old[name] = next[name];
  patchChildren(old, next);
  return old;
}
