// xterm.js styles itself with <style> elements and style attributes, which the content security policy forbids. The
// policy allows the CSS object model, so this stand-in for `document` routes both through it.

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

/** `release` undoes all of it. */
export function strictDocument(): { standIn: Document; release: () => void } {
  const sheets: CSSStyleSheet[] = [];
  const createElement = (tag: string) => (tag === "style" ? styleStandIn(sheets) : document.createElement(tag));
  // The cells of a row are created without the stand-in, and get 24-bit colours in a style attribute.
  HTMLSpanElement.prototype.setAttribute = setAttribute;
  const standIn = new Proxy(document, {
    get(target, property): unknown {
      if (property === "createElement") return createElement;
      const value: unknown = Reflect.get(target, property);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  const release = () => {
    Reflect.deleteProperty(HTMLSpanElement.prototype, "setAttribute");
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((sheet) => !sheets.includes(sheet));
  };
  return { standIn, release };
}
