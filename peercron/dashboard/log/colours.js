// Maps the colours that a program chooses (SGR) to the `ansi-*` classes, whose contrast holds in both themes.

/** @typedef {number | "grey" | null} Colour A terminal colour from 0 to 7. null: the default. */

/** The terminal colours around the colour wheel, in steps of 60 degrees from red. */
const WHEEL = [1, 3, 2, 6, 4, 5];
const CUBE_LEVELS = [0, 95, 135, 175, 215, 255];
/** Red, green and blue that differ by less than this have no hue to speak of. */
const CHROMA_MIN = 40;

/**
 * @param {number} red
 * @param {number} green
 * @param {number} blue
 * @returns {Colour} the terminal colour with the nearest hue
 */
function nearestColour(red, green, blue) {
  const brightest = Math.max(red, green, blue);
  const chroma = brightest - Math.min(red, green, blue);
  if (chroma < CHROMA_MIN) return brightest > 48 && brightest < 192 ? "grey" : 7;
  let sixths = (red - green) / chroma + 4;
  if (brightest === red) sixths = (green - blue) / chroma + 6;
  else if (brightest === green) sixths = (blue - red) / chroma + 2;
  return WHEEL[Math.round(sixths) % 6];
}

/**
 * @param {number} index one of the 256 colours of xterm
 * @returns {Colour}
 */
function indexedColour(index) {
  if (index < 16) return index === 8 ? "grey" : index % 8;
  if (index > 255) return null;
  if (index >= 232) {
    const level = 8 + 10 * (index - 232);
    return nearestColour(level, level, level);
  }
  const level = (/** @type {number} */ step) => CUBE_LEVELS[Math.floor((index - 16) / step) % 6];
  return nearestColour(level(36), level(6), level(1));
}

/**
 * Take the arguments of code 38, 48 or 58 off the front of a list.
 * @param {number[]} numbers
 * @returns {Colour}
 */
function takeColour(numbers) {
  const kind = numbers.shift();
  if (kind === 5) return indexedColour(numbers.shift() ?? 0);
  if (kind !== 2) return null;
  const [red = 0, green = 0, blue = 0] = numbers.splice(0, 3);
  return nearestColour(red, green, blue);
}

/** The look of the text that is written next. */
export class Style {
  /** @type {Colour} */
  #foreground = null;
  /** @type {Colour} */
  #background = null;
  #isBold = false;
  #isDim = false;
  /** The classes of the text, separated by spaces. */
  classes = "";

  /** @param {string} parameters those of a sequence that ends in "m", such as "1;38;5;208" */
  select(parameters) {
    const groups = parameters.split(";").map((group) => group.split(":").map(Number));
    const codes = groups.map(([code]) => code);
    while (codes.length) {
      const [code, ...attached] = groups[groups.length - codes.length];
      codes.shift();
      if (attached.length > 4) attached.splice(1, 1); // "38:2::r:g:b" names a colour space
      this.#apply(code, attached.length ? attached : codes);
    }
    this.classes = [this.#colourClass(), this.#isBold ? "ansi-bold" : ""].filter(Boolean).join(" ");
  }

  /**
   * @param {number} code
   * @param {number[]} following the numbers from which the code takes its arguments
   */
  #apply(code, following) {
    if (code === 0) [this.#foreground, this.#background, this.#isBold, this.#isDim] = [null, null, false, false];
    else if (code === 1) this.#isBold = true;
    else if (code === 2) this.#isDim = true;
    else if (code === 22) [this.#isBold, this.#isDim] = [false, false];
    else if (code === 38) this.#foreground = takeColour(following);
    else if (code === 48) this.#background = takeColour(following);
    else if (code === 58)
      takeColour(following); // of underlines, which are not drawn
    else if (code === 39) this.#foreground = null;
    else if (code === 49) this.#background = null;
    else if (code >= 30 && code <= 37) this.#foreground = code - 30;
    else if (code >= 40 && code <= 47) this.#background = code - 40;
    else if (code >= 90 && code <= 97) this.#foreground = indexedColour(code - 82);
    else if (code >= 100 && code <= 107) this.#background = indexedColour(code - 92);
  }

  /** Backgrounds are not drawn, because they would break the contrast. White on red becomes red text. */
  #colourClass() {
    const hue = [this.#foreground, this.#background].find((colour) => WHEEL.some((each) => each === colour));
    if (hue) return `ansi-${hue}`;
    if (this.#isDim || this.#foreground === "grey") return "ansi-dim";
    return this.#foreground === null ? "" : `ansi-${this.#foreground}`;
  }
}
