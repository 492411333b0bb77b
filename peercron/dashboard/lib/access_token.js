// Keeps the access token, and gives it to the other tabs with the page of the same node. The page of another node never
// gets it, because a sign-out cannot reach the storage of another origin.

/** A proxy may serve several clusters under one host. Each has its own token. */
const NAME = `peercron-token${location.pathname.slice(0, -1)}`;
/**
 * Each sign-out stores a new mark under this name, for all tabs. A token counts only with the mark of its sign-in. So a
 * sign-out also holds for a tab that is asleep, closed or at another page, and comes back later.
 */
const MARK = `signed-out ${NAME}`;
const ASKED = "peercron: which token?";
/** How long to wait for the token of another tab. */
const WAIT_MS = 200;

const tabs = new BroadcastChannel(NAME);
const mark = localStorage.getItem(MARK);
const hasSignedOut = () => localStorage.getItem(MARK) !== mark;

/** The browser keeps the token until the last of the tabs is closed. */
export const token = {
  get: () => (!hasSignedOut() && sessionStorage.getItem(NAME)) || "",
  /** @param {string} text */
  set(text) {
    for (const name of [NAME, MARK]) sessionStorage.removeItem(name);
    if (text) sessionStorage.setItem(NAME, text);
    if (text && mark) sessionStorage.setItem(MARK, mark);
  },
  /** Forget the token in all tabs with the page of this node, and call `onForgotten` in each. */
  forget() {
    localStorage.setItem(MARK, String(Math.random()));
    followSignOut();
  },
  onForgotten: () => {},
  /**
   * Return the token of another tab, or "" if none has one.
   * @returns {Promise<string>}
   */
  borrow() {
    return new Promise((resolve) => {
      tabs.addEventListener("message", ({ data }) => data?.token && data.mark === mark && resolve(data.token));
      setTimeout(resolve, WAIT_MS, "");
      tabs.postMessage(ASKED);
    });
  },
};

function followSignOut() {
  if (!hasSignedOut()) return;
  token.set("");
  token.onForgotten();
}

if (sessionStorage.getItem(MARK) !== mark) token.set("");
for (const event of ["storage", "pageshow"]) window.addEventListener(event, followSignOut);
tabs.addEventListener("message", ({ data }) => {
  if (data === ASKED && token.get()) tabs.postMessage({ token: token.get(), mark });
});
