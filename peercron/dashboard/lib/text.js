// Numbers, names and command lines as text.

/** Return "2,276". @param {number} number */
export const numberText = (number) => number.toLocaleString("en-US");

/** Return "1 run" or "2 runs". @param {number} count @param {string} noun */
export const counted = (count, noun, plural = `${noun}s`) => `${numberText(count)} ${count === 1 ? noun : plural}`;

/** Return "96 KB". @param {number} bytes */
export function sizeText(bytes) {
  const power = Math.min(4, Math.floor(Math.log10(Math.max(1, bytes) / 0.9995) / 3));
  const number = bytes / 1000 ** power;
  return `${number < 10 ? Math.round(number * 10) / 10 : Math.round(number)} ${["B", "KB", "MB", "GB", "TB"][power]}`;
}

/** @param {string} text */
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** Return a name as on the command line, without the namespace "default". @param {string} key */
export const short = (key) => key.replace(/^default\//, "");

/** Return the namespace and the name of a key such as "billing/charge-cards". @param {string} key */
export function splitKey(key) {
  const slash = key.indexOf("/");
  return { namespace: slash < 0 ? "default" : key.slice(0, slash), name: key.slice(slash + 1) };
}

/** Quote a word for a command line if it needs quotes. @param {string} word */
export const quoted = (word) => (/^[\w./:@%+=,-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** Return the keys as arguments of a command line. @param {...string} keys */
export const names = (...keys) => keys.map((key) => quoted(short(key))).join(" ");

const ELEMENTS_SHOWN = 20;

/** Return JSON in which a long list has only its first elements, and the number of the others. @param {unknown} value */
export const briefJson = (value) =>
  JSON.stringify(value, (_, each) =>
    Array.isArray(each) && each.length > ELEMENTS_SHOWN
      ? [...each.slice(0, ELEMENTS_SHOWN), `… and ${numberText(each.length - ELEMENTS_SHOWN)} more`]
      : each,
  );
