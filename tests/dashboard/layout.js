// Returns the texts of the page that are cut or that overlap another text.
(() => {
  const root = document.querySelector("dialog[open]") ?? document.body;
  const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
  const found = new Set();
  const boxes = [];
  for (let node = walker.nextNode(); node; node = walker.nextNode()) {
    const element = node.parentElement;
    const text = node.nodeValue.trim().slice(0, 40);
    if (!text || !element.checkVisibility() || element.closest(".unseen, .skip, textarea, select, title, .toasts")) continue;
    const range = document.createRange();
    range.selectNodeContents(node);
    for (const rect of range.getClientRects()) {
      // The box of a line is higher than its letters.
      const box = { text, node, left: rect.left, right: rect.right, top: rect.top + 3, bottom: rect.bottom - 3 };
      let [scrollsX, scrollsY] = [false, false];
      for (let outer = element; outer; outer = outer === root && root !== document.body ? null : outer.parentElement) {
        const { overflowX, overflowY } = getComputedStyle(outer);
        const isWindow = outer === document.documentElement;
        const area = isWindow ? new DOMRect(0, 0, innerWidth, innerHeight) : outer.getBoundingClientRect();
        // A page that scrolls sideways hides text, too. Tabs, a log and a wide drawing may do so.
        scrollsX ||= overflowX === "auto" && !outer.matches(".page, .pane, .split, .card, .stack");
        scrollsY ||= overflowY === "auto";
        if (overflowX !== "visible" || isWindow) {
          if (!scrollsX && (box.left < area.left - 1 || box.right > area.right + 1)) found.add(`cut: ${text}`);
          [box.left, box.right] = [Math.max(box.left, area.left), Math.min(box.right, area.right)];
        }
        if (overflowY !== "visible" || isWindow) {
          if (!scrollsY && (box.top < area.top - 1 || box.bottom > area.bottom + 1)) found.add(`cut: ${text}`);
          [box.top, box.bottom] = [Math.max(box.top, area.top), Math.min(box.bottom, area.bottom)];
        }
      }
      box.isSticky = Boolean(element.closest(".flush thead, .dates, .log > .sticks"));
      if (box.right > box.left && box.bottom > box.top) boxes.push(box);
    }
  }
  for (const [index, one] of boxes.entries()) {
    for (const other of boxes.slice(index + 1)) {
      const wide = Math.min(one.right, other.right) - Math.max(one.left, other.left);
      const high = Math.min(one.bottom, other.bottom) - Math.max(one.top, other.top);
      const isApart = one.node === other.node || one.isSticky !== other.isSticky;
      if (wide > 1 && high > 1 && !isApart) found.add(`overlap: ${one.text} | ${other.text}`);
    }
  }
  return [...found];
})();
