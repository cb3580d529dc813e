// @ts-nocheck
// Builds the page. Text from the server reaches the page only as text nodes and attributes, never as markup.

const SVG = "http://www.w3.org/2000/svg";

/**
 * Creates an element. Properties that begin with "on" are listeners, all others are attributes. Strings become text.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, unknown>} [properties]
 * @param {...(Node | string | null | undefined | (Node | string | null)[])} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, properties = {}, ...children) {
  return fill(document.createElement(tag), properties, children);
}

export const button = (text, onclick, style) => element("button", { type: "button", class: style, onclick }, text);

/** Lets the browser save a file. */
export function saveFile(blob, name) {
  const address = URL.createObjectURL(blob);
  element("a", { href: address, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(address), 60000);
}

/** Creates an element of a drawing. */
export function drawing(tag, properties = {}, ...children) {
  return fill(document.createElementNS(SVG, tag), properties, children);
}

function fill(target, properties, children) {
  for (const [name, value] of Object.entries(properties)) {
    if (name.startsWith("on")) target.addEventListener(name.slice(2), value);
    else setAttribute(target, name, value);
  }
  target.append(...children.flat().filter((child) => child !== null && child !== undefined));
  return target;
}

/** Sets an attribute if it has changed. `false`, `null` and `undefined` remove the attribute. */
export function setAttribute(target, name, value) {
  if (value === false || value === null || value === undefined) target.removeAttribute(name);
  else if (target.getAttribute(name) !== String(value)) target.setAttribute(name, value === true ? "" : value);
}

/** Replaces the text of an element if it has changed, so that screen readers and selections are left alone. */
export function setText(target, text) {
  if (target.textContent !== text) target.textContent = text;
}

/**
 * Shows a refusal and brings it into view, or hides the last one if `text` is empty.
 * @param {HTMLElement} target
 * @param {string} text
 */
export function showProblem(target, text) {
  setText(target, text);
  setAttribute(target, "hidden", text === "");
  target.scrollIntoView({ block: "nearest" });
}

/**
 * Lets `rebuild` replace the links of a list. The focus follows its link, or stays in the list if that link is gone.
 * @param {HTMLElement} list
 * @param {() => void} rebuild
 */
export function keepingFocus(list, rebuild) {
  const focused = document.activeElement;
  const place = list.contains(focused) ? [...list.querySelectorAll("a")].indexOf(focused) : -1;
  rebuild();
  if (place < 0 || focused.isConnected) return;
  const links = [...list.querySelectorAll("a")];
  const next = links.find(({ href }) => href === focused.href) ?? links[place] ?? links.at(-1) ?? list.closest("main");
  next.focus({ preventScroll: true });
}

/** Creates a table with a row of headings. Columns have a `title` and optionally a class. Returns the table and its body. */
export function table(label, columns) {
  const body = element("tbody");
  const heads = columns.map((column) => element("th", { scope: "col", class: column.class }, column.title));
  const whole = element("table", { "aria-label": label }, element("thead", {}, element("tr", {}, heads)), body);
  return { whole, body };
}

/** Updates the rows of a table body in place. `cells` returns the contents of a row's cells: texts or elements. */
export function updateRows(body, columns, items, cells) {
  keepingFocus(body, () => fillRows(body, columns, items, cells));
}

function fillRows(body, columns, items, cells) {
  while (body.rows.length > items.length) body.lastElementChild.remove();
  items.forEach((item, at) => {
    let row = body.rows[at];
    if (!row) {
      row = element("tr", {}, columns.map((column, place) =>
        element(place === 0 ? "th" : "td", { class: column.class, scope: place === 0 && "row" })));
      body.append(row);
    }
    cells(item, row).forEach((content, place) => {
      const cell = row.cells[place];
      if (typeof content === "string") setText(cell, content);
      // The key says whether the element that the cell has is still the right one.
      else if (cell.dataset.key !== content.key) {
        cell.dataset.key = content.key;
        cell.replaceChildren(...content.make());
      }
    });
  });
}
