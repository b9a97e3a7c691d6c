// A button in a list stays under the pointer: an update that would put another row in its place waits until the pointer
// leaves. A click therefore applies to the row that the user has read.

let at: [number, number] | undefined, pressed: Element | null | undefined;

const aimed = () => at && document.elementFromPoint(...at)?.closest("main :is(li, tr, .ask) .change");

/** postponed holds the updates that wait, as functions that try again. */
export const postponed = new Set<() => void>();

/** displaces applies an update, and reports whether it took a button from under the pointer. The caller can then undo it
 * before the browser paints or handles a click. A button that was just pressed may move: the user expects that. */
export async function displaces(update: () => void) {
  const button = aimed();
  update();
  await Promise.resolve(); // Preact draws in a microtask
  return !!button && button !== pressed && aimed() !== button;
}

function moved() {
  const button = aimed();
  if (button !== pressed) pressed = undefined;
  if (!button) postponed.forEach((retry) => retry());
}

addEventListener("pointermove", (e) => {
  at = e.pointerType === "touch" ? undefined : [e.clientX, e.clientY];
  moved();
});
document.documentElement.addEventListener("pointerleave", () => {
  at = undefined;
  moved();
});
addEventListener("scroll", moved, true);
addEventListener("click", () => void (pressed = aimed()), true);
