// Scrolls the graph and the grid of a large flow.

/** A press that moves less far is a click. */
const DRAG_MIN = 4;
const MARGIN = 8;

/**
 * Scroll a box so that its chosen step is in the middle, unless that is in sight. Nothing else scrolls.
 * @param {Element} box
 */
export function revealChosen(box) {
  const step = box.querySelector("[aria-current], .chosen")?.getBoundingClientRect();
  if (!step) return;
  const frame = box.getBoundingClientRect();
  const top = frame.top + (box.querySelector(".dates")?.clientHeight ?? 0);
  const [right, bottom] = [frame.left + box.clientWidth, frame.top + box.clientHeight];
  const isOutside = step.left < frame.left || step.right > right;
  if (isOutside && step.width < box.clientWidth - MARGIN)
    box.scrollLeft += (step.left + step.right - frame.left - right) / 2;
  if (step.top < top || step.bottom > bottom) box.scrollTop += (step.top + step.bottom - top - bottom) / 2;
}

/** Let the mouse drag the drawing in a box that scrolls. A finger does that anyway. @param {PointerEvent} down */
export function dragToScroll(down) {
  const box = /** @type {HTMLElement} */ (down.currentTarget);
  // The box itself is the target on its scroll bars.
  if (down.pointerType !== "mouse" || down.button !== 0 || down.target === box) return;
  const { scrollLeft, scrollTop } = box;
  const released = new AbortController();
  const { signal } = released;
  /** @param {PointerEvent} move */
  function follow({ clientX, clientY, pointerId }) {
    const [x, y] = [down.clientX - clientX, down.clientY - clientY];
    // With the capture, the click at the end goes to the box, and chooses no step.
    if (Math.hypot(x, y) >= DRAG_MIN) box.setPointerCapture(pointerId);
    if (box.hasPointerCapture(pointerId)) box.scrollTo(scrollLeft + x, scrollTop + y);
  }
  box.addEventListener("dragstart", (event) => event.preventDefault(), { signal });
  window.addEventListener("pointermove", follow, { signal });
  for (const end of ["pointerup", "pointercancel"]) window.addEventListener(end, () => released.abort(), { signal });
}
