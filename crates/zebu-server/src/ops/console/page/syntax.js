// @ts-nocheck
// Finds the first mistake in JSON or XML. Browsers do not say reliably where JSON is wrong, and the page's security policy
// forbids their XML parser.

const NAME = "[\\p{L}_:][\\p{L}\\p{M}\\p{N}_:.·-]*";
const SPACE = "[ \\t\\n\\r]";
const XML = {
  open: new RegExp(`<(${NAME})`, "uy"),
  close: new RegExp(`</(${NAME})${SPACE}*>`, "uy"),
  attribute: new RegExp(`${SPACE}+(${NAME})${SPACE}*=${SPACE}*(["'])`, "uy"),
  reference: new RegExp(`&(?:#[0-9]+|#x[0-9a-fA-F]+|(${NAME}));`, "uy"),
};
/** For each encoding that the console writes, its name and the declarations that fit. */
const DECLARED = { gbk: ["GBK", /^gb/i], "latin-1": ["Latin-1", /^(?:iso.?8859.?1|latin.?1|windows-1252)$/i] };
const UNICODE = ["Unicode", /^utf-?(?:8|16)/i];
const ENTITIES = ["lt", "gt", "amp", "quot", "apos"];

/** For each kind, how a valid value begins, how one begins that is surely meant as such, and its check. A bare number or word is
 * valid JSON too, but seldom meant as such. `[section]` and `<name>` are common in other texts. */
const KINDS = [
  { name: "JSON", start: /^\s*[[{"]/, sureStart: /^\s*(?:\[[\s[]*[{"]|\{\s*")/, check: checkJson },
  { name: "XML", start: /^\s*</, sureStart: /^\s*<\?xml\s/, check: checkXml },
];

/** Returns what is wrong with `after` and where, if `before` is valid JSON or XML and `after` is not the same kind. Otherwise
 * returns the flaw of `after`. Both are saved in `encoding`. */
export function breakage(before, after, encoding = "utf-8") {
  const kind = KINDS.find(({ start, check }) => start.test(before) && mistake(before, check, encoding) === null);
  return kind ? report(`The value was valid ${kind.name}, and the new one is not`, after, kind, encoding) : flawOf(after, encoding);
}

/** Returns what is wrong and where, if a text begins like JSON or XML and is not valid. */
export function flawOf(text, encoding) {
  const kind = KINDS.find(({ sureStart }) => sureStart.test(text));
  return kind ? report(`The value begins like ${kind.name}, but is not valid`, text, kind, encoding) : null;
}

function report(verdict, text, { check }, encoding) {
  const found = mistake(text, check, encoding);
  if (found === null) return null;
  const lines = text.slice(0, found.at).split("\n");
  return { at: found.at, text: `${verdict}: ${found.message} (line ${lines.length}, column ${[...lines.at(-1)].length + 1}).` };
}

class Mistake extends Error {}

class Cursor {
  constructor(text) {
    this.text = text;
    this.at = 0;
  }

  get isAtEnd() {
    return this.at === this.text.length;
  }

  /** Moves past a string or a sticky pattern, if it comes next. Returns the match, or null. */
  take(pattern) {
    if (typeof pattern !== "string") pattern.lastIndex = this.at;
    const match = typeof pattern === "string" ? this.text.startsWith(pattern, this.at) && [pattern] : pattern.exec(this.text);
    this.at += match?.[0]?.length ?? 0;
    return match || null;
  }

  /** Moves past the next `end`, and returns the text before it. */
  takeUntil(end, what) {
    const start = this.at;
    const found = this.text.indexOf(end, start);
    if (found < 0) this.fail(`${what} does not end`);
    this.at = found + end.length;
    return this.text.slice(start, found);
  }

  fail(message, at = this.at) {
    throw Object.assign(new Mistake(message), { at });
  }
}

function mistake(text, check, encoding) {
  try {
    check(new Cursor(text), encoding);
    return null;
  } catch (error) {
    if (error instanceof Mistake) return error;
    throw error;
  }
}

/** Source: RFC 8259. There is no recursion, so any depth works. */
function checkJson(cursor) {
  const skipSpace = () => cursor.take(/[ \t\n\r]*/y);
  const closers = [];
  for (;;) {
    skipSpace();
    if (closers.at(-1) === "}") {
      if (!takeString(cursor)) cursor.fail("a name in double quotes is expected");
      if (!cursor.take(/[ \t\n\r]*:[ \t\n\r]*/y)) cursor.fail("a colon is expected");
    }
    const closer = { "{": "}", "[": "]" }[cursor.take(/[[{]/y)?.[0]];
    if (closer) {
      skipSpace();
      closers.push(closer);
      if (cursor.text[cursor.at] !== closer) continue;
    } else if (!takeString(cursor) && !cursor.take(/true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y)) {
      cursor.fail("a value is expected");
    }
    skipSpace();
    while (closers.length > 0 && cursor.take(closers.at(-1))) {
      closers.pop();
      skipSpace();
    }
    if (closers.length === 0) break;
    if (!cursor.take(",")) cursor.fail(`a comma or ${closers.at(-1)} is expected`);
  }
  if (!cursor.isAtEnd) cursor.fail("more text follows the end");
}

function takeString(cursor) {
  if (!cursor.take('"')) return false;
  while (cursor.take(/[^"\\\u0000-\u001f]+|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4}/y));
  if (!cursor.take('"')) cursor.fail(cursor.text[cursor.at] === "\\" ? "this escape is not valid" : "a closing quote is expected");
  return true;
}

/** Checks that a document is well-formed, except inside its document type. Source: XML 1.0, fifth edition. */
function checkXml(cursor, encoding) {
  const open = [];
  let hasRoot = false;
  let hasType = false;
  while (!cursor.isAtEnd) {
    const start = cursor.at;
    let tag;
    if (cursor.take("<!--")) {
      cursor.takeUntil("--", "a comment");
      if (!cursor.take(">")) cursor.fail("a comment must not contain --", cursor.at - 2);
    } else if (cursor.take("<?")) {
      const isDeclaration = /^xml\s/i.test(cursor.takeUntil("?>", "an instruction"));
      if (isDeclaration && start > 0) cursor.fail("nothing may come before the XML declaration", start);
    } else if (!hasRoot && cursor.take(/<!DOCTYPE\s[^[>]*(?:\[[^]*?\]\s*)?>/y)) hasType = true;
    else if (open.length > 0 && cursor.take("<![CDATA[")) cursor.takeUntil("]]>", "a CDATA section");
    else if ((tag = cursor.take(XML.close))) {
      const name = open.pop();
      if (name !== tag[1]) cursor.fail(name ? `</${name}> is expected` : `</${tag[1]}> closes nothing`, start);
    } else if ((tag = cursor.take(XML.open))) {
      if (hasRoot && open.length === 0) cursor.fail("there is a second root element", start);
      hasRoot = true;
      takeAttributes(cursor, hasType);
      const end = cursor.take(/[ \t\n\r]*(\/?)>/y) ?? cursor.fail("an attribute with a quoted value, or the end of the tag, is expected");
      if (!end[1]) open.push(tag[1]);
    } else if (cursor.take("<")) cursor.fail("this < begins no tag; write &lt;", start);
    else if (open.length > 0) takeText(cursor, /[^<&]+/y, hasType);
    else if (!cursor.take(/[ \t\n\r]+/y)) cursor.fail("there is text outside of the root element");
  }
  if (open.length > 0) cursor.fail(`</${open.at(-1)}> is missing`);
  if (!hasRoot) cursor.fail("there is no root element");
  const [, declared] = /^<\?xml\s[^>]*encoding\s*=\s*["']([^"']+)/i.exec(cursor.text) ?? [];
  const [name, fitting] = DECLARED[encoding] ?? UNICODE;
  const foreign = declared && !fitting.test(declared) ? cursor.text.search(/[^\u0000-\u007f]/) : -1;
  if (foreign >= 0) cursor.fail(`it declares ${declared}, but this character is saved as ${name}; write &#${cursor.text.codePointAt(foreign)};`, foreign);
}

function takeAttributes(cursor, hasType) {
  const names = new Set();
  for (let found; (found = cursor.take(XML.attribute));) {
    const [, name, quote] = found;
    if (names.has(name)) cursor.fail(`the attribute ${name} is repeated`);
    names.add(name);
    takeText(cursor, quote === '"' ? /[^<&"]+/y : /[^<&']+/y, hasType);
    if (!cursor.take(quote)) cursor.fail("a closing quote is expected");
  }
}

/** Only a document type can define more entities. */
function takeText(cursor, plain, hasType) {
  for (cursor.take(plain); cursor.text[cursor.at] === "&"; cursor.take(plain)) {
    const start = cursor.at;
    const [, name] = cursor.take(XML.reference) ?? cursor.fail("this & begins no reference; write &amp;");
    if (name && !hasType && !ENTITIES.includes(name)) cursor.fail(`the entity &${name}; is not defined`, start);
  }
}
