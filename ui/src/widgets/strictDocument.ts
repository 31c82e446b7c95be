// xterm.js styles itself with <style> elements and style attributes, which the content security policy forbids. The
// policy allows the CSS object model, so this module routes both through it.

function styleStandIn(sheets: CSSStyleSheet[]): HTMLElement {
  const sheet = new CSSStyleSheet();
  sheets.push(sheet);
  document.adoptedStyleSheets = [...document.adoptedStyleSheets, sheet];
  return Object.defineProperty(document.createElement("template"), "textContent", {
    set: (css: string) => sheet.replaceSync(css),
  });
}

function setAttribute(this: HTMLElement, name: string, value: string) {
  if (name === "style") this.style.cssText = value;
  else HTMLElement.prototype.setAttribute.call(this, name, value);
}

/** Runs `open`, in which xterm.js creates all of its <style> elements. The returned function removes the styles. */
export function withStrictDocument(open: () => void): () => void {
  const sheets: CSSStyleSheet[] = [];
  const createElement = document.createElement.bind(document);
  // The cells of a row are created later, and get 24-bit colours in a style attribute.
  HTMLSpanElement.prototype.setAttribute = setAttribute;
  // The option `documentOverride` is not enough, because the scrollbar of xterm.js 6.0 ignores it.
  document.createElement = (tag: string) => (tag === "style" ? styleStandIn(sheets) : createElement(tag));
  try {
    open();
  } finally {
    Reflect.deleteProperty(document, "createElement");
  }
  return () => {
    Reflect.deleteProperty(HTMLSpanElement.prototype, "setAttribute");
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((sheet) => !sheets.includes(sheet));
  };
}
