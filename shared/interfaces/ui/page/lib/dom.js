// A small virtual DOM: `h` describes an element, and `render` updates a parent's children to match the descriptions.
// Unchanged nodes are kept, so focus, selection and scroll position are preserved. Strings always become text nodes:
// data from the registry is never parsed as markup.

const SVG = "http://www.w3.org/2000/svg";
const drawn = new Set(["svg", "path", "g", "line", "rect", "circle", "polyline", "polygon", "text", "title"]);
// Set as properties, because these attributes contain only the initial state. Exception: the `value` of an option is
// set as an attribute, because without one its text is its value.
const properties = new Set(["value", "checked", "selected", "indeterminate", "open"]);

/// Describes an element. In `props`, `key` identifies it among its siblings, `onNAME`
/// is an event handler, `.name` a property and `style` an object. All others are
/// attributes, omitted if null or false. Children that are null or false are omitted.
export function h(tag, props, ...children) {
  return { tag, props: props ?? {}, children: children.flat(Infinity).filter((child) => child != null && typeof child !== "boolean") };
}

/// Updates the children of `parent` to match the descriptions.
export function render(parent, ...described) {
  reconcile(parent, described.flat(Infinity).filter((child) => child != null && typeof child !== "boolean"), false);
}

function reconcile(parent, described, isDrawing) {
  const keyed = new Map();
  // Remove obsolete nodes first: the nodes after them then need not move, and keep the focus.
  const wantedKeys = new Set(described.map((wanted) => wanted.props?.key));
  for (const node of [...parent.childNodes]) {
    if (node.lictorKey == null) continue;
    if (wantedKeys.has(node.lictorKey)) keyed.set(node.lictorKey, node);
    else node.remove();
  }
  let at = parent.firstChild;
  for (const wanted of described) {
    const found = pick(wanted, at, keyed);
    const node = found ?? make(wanted, isDrawing);
    // Patch before inserting: a new component needs its properties when it starts.
    if (typeof wanted === "object") patch(node, wanted, isDrawing);
    else if (node.data !== String(wanted)) node.data = String(wanted);
    if (node === at) at = at.nextSibling;
    // `moveBefore` preserves the focus, in browsers that support it.
    else if (found && parent.moveBefore) parent.moveBefore(node, at);
    else parent.insertBefore(node, at);
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

function pick(wanted, at, keyed) {
  if (typeof wanted !== "object") return at?.nodeType === Node.TEXT_NODE ? at : null;
  const key = wanted.props.key;
  if (key != null) {
    const node = keyed.get(key);
    keyed.delete(key);
    return node?.localName === wanted.tag ? node : null;
  }
  return at?.nodeType === Node.ELEMENT_NODE && at.localName === wanted.tag && at.lictorKey == null ? at : null;
}

function make(wanted, isDrawing) {
  if (typeof wanted !== "object") return document.createTextNode(wanted);
  const node = isDrawing || (drawn.has(wanted.tag) && wanted.tag !== "title" && wanted.tag !== "text")
    ? document.createElementNS(SVG, wanted.tag) : document.createElement(wanted.tag);
  if (wanted.props.key != null) node.lictorKey = wanted.props.key;
  return node;
}

function patch(node, { tag, props, children }, isDrawing) {
  const before = node.lictorProps ?? {};
  for (const name in before) if (!(name in props)) set(node, name, null, before[name]);
  for (const name in props) set(node, name, props[name], before[name]);
  node.lictorProps = props;
  // A component renders its own children.
  if (!tag.includes("-") || children.length) reconcile(node, children, isDrawing || tag === "svg");
  // An option must exist before it can be selected.
  if (tag === "select" && props.value != null && node.value !== props.value) node.value = props.value;
}

function set(node, name, value, before) {
  if (name === "key") return;
  if (name.startsWith("on")) node[name.toLowerCase()] = value ?? null;
  else if (name.startsWith(".")) { if (value !== before) node[name.slice(1)] = value; }
  else if (name === "style") {
    for (const rule in before ?? {}) if (!(rule in (value ?? {}))) node.style.removeProperty(rule);
    for (const rule in value ?? {}) node.style.setProperty(rule, value[rule]);
  } else if (properties.has(name) && !(name === "value" && node.localName === "option")) { if (value !== before && node[name] !== value) node[name] = value ?? ""; }
  else if (value == null || value === false) node.removeAttribute(name);
  else if (value !== before) node.setAttribute(name, value === true ? "" : value);
}

/// A component: `show()` returns its content, and `start(signal)` starts
/// updates until `signal` is aborted, when the component is removed.
export class Part extends HTMLElement {
  #running = null;
  #isDue = false;

  connectedCallback() {
    this.#running = new AbortController();
    this.start?.(this.#running.signal);
    this.update();
  }

  disconnectedCallback() {
    this.#running.abort();
  }

  /// Renders the component again, once for all changes in the same task.
  update() {
    if (this.#isDue) return;
    this.#isDue = true;
    queueMicrotask(() => {
      this.#isDue = false;
      if (this.isConnected) render(this, this.show());
    });
  }

  /// Restarts the updates, after a change of the component's subject.
  restart() {
    if (!this.isConnected) return;
    this.#running.abort();
    this.#running = new AbortController();
    this.start?.(this.#running.signal);
    this.update();
  }
}
