// Says why the page cannot start: the browser is too old, or a script has not arrived.
// Old browsers must be able to read this file, so it is no module and has only the syntax of ES5.

/** @param {string} id of a message in index.html */
function showInsteadOfPage(id) {
  /** @type {HTMLElement} */ (document.getElementById("app")).setAttribute("hidden", "");
  /** @type {HTMLElement} */ (document.getElementById("skip")).setAttribute("hidden", "");
  /** @type {HTMLElement} */ (document.getElementById(id)).removeAttribute("hidden");
}

/** Return whether the browser has the newest features that the page needs. */
function isBrowserRecent() {
  try {
    return (
      "groupBy" in Map &&
      "any" in AbortSignal &&
      "popover" in document.body &&
      "checkVisibility" in document.body &&
      CSS.supports("color", "light-dark(red, red)")
    );
  } catch (_) {
    return false;
  }
}

/** The event of a script that fails to load does not bubble, and reaches the window only on its way down. @param {Event} event */
function reportMissingScript(event) {
  if (event.target instanceof HTMLScriptElement) showInsteadOfPage("not-loaded");
}

if (isBrowserRecent()) window.addEventListener("error", reportMissingScript, true);
else showInsteadOfPage("too-old");
