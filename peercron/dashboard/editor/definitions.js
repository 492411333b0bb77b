// Reads, changes and merges the definition of a job. A path such as "retry.max" names a key in a table.

/** @typedef {Record<string, any>} Definition the keys of jobs.toml, as far as the user has got with them */

/** @param {unknown} value @returns {value is Definition} */
const isTable = (value) => value instanceof Object && value.constructor === Object;

/** Return whether two values are equal. The order of keys does not count. @type {(one: any, other: any) => boolean} */
export const isEqual = (one, other) =>
  isTable(one) && isTable(other)
    ? Object.keys({ ...one, ...other }).every((key) => isEqual(one[key], other[key]))
    : JSON.stringify(one) === JSON.stringify(other);

/** @param {Definition} definition @param {string} path @returns {any} */
export const valueAt = (definition, path) => path.split(".").reduce((table, key) => table?.[key], definition);

/**
 * Return a copy with another value at the path. `undefined` removes the key, and its table if that is then empty.
 * @param {Definition} definition
 * @param {string} path
 * @param {unknown} value
 * @returns {Definition}
 */
export function withValueAt(definition, path, value) {
  const [key, ...rest] = path.split(".");
  const inner = rest.length ? withValueAt(definition[key] ?? {}, rest.join("."), value) : value;
  const copy = { ...definition, [key]: inner };
  if (inner === undefined || (isTable(inner) && !Object.keys(inner).length)) delete copy[key];
  return copy;
}

/** Return the keys that differ. @param {Definition} one @param {Definition} other */
export const changedKeys = (one, other) =>
  Object.keys({ ...one, ...other }).filter((key) => !isEqual(one[key], other[key]));

/**
 * Apply my changes of `base` to their version of it. Where both have changed a key, mine counts.
 * @param {Definition} base
 * @param {Definition} mine
 * @param {Definition} theirs
 * @returns {{merged: Definition, clashes: string[]}} `clashes`: the paths at which their change is lost
 */
export function merge(base, mine, theirs) {
  const merged = { ...theirs };
  /** @type {string[]} */
  const clashes = [];
  for (const key of changedKeys(base, mine)) {
    if ([base[key] ?? {}, mine[key], theirs[key]].every(isTable)) {
      const inner = merge(base[key] ?? {}, mine[key], theirs[key]);
      merged[key] = inner.merged;
      clashes.push(...inner.clashes.map((path) => `${key}.${path}`));
      continue;
    }
    if (!isEqual(theirs[key], base[key]) && !isEqual(theirs[key], mine[key])) clashes.push(key);
    if (mine[key] === undefined) delete merged[key];
    else merged[key] = mine[key];
  }
  return { merged, clashes };
}

/** Write a definition as TOML. The node does it better, but only for a valid one. @param {Definition} definition */
export function tomlOf(definition) {
  /** @param {Definition} table @returns {string[]} */
  const pairs = (table) =>
    Object.entries(table).map(([key, value]) => `${/^[\w-]+$/.test(key) ? key : JSON.stringify(key)} = ${text(value)}`);
  /** @param {unknown} value @returns {string} */
  function text(value) {
    if (Array.isArray(value)) return `[${value.map(text).join(", ")}]`;
    return isTable(value) ? `{${pairs(value).join(", ")}}` : JSON.stringify(value);
  }
  return ["[[jobs]]", ...pairs(definition), ""].join("\n");
}
