// Which steps of a flow are shown, and where. Steps come in the order of the API: each after those that it waits for.

/** @typedef {{job: string, state: string, after: string[]}} Step */

/** The distances between the squares of a fitted graph that are tried, in pixels. */
const PITCHES = [36, 30, 26, 22, 19, 16, 13, 10, 8, 6];
/** Room for the edges between two levels and around a line of levels, as a share of the pitch. */
const GAP = 0.6;

/**
 * Leave out the steps that have succeeded, except `kept`. A step that waits for one of them waits for what that one does.
 * @template {Step} Each
 * @param {Each[]} steps
 * @param {string} kept
 */
export function withoutSucceeded(steps, kept) {
  /** @type {Map<string, string[]>} */
  const hidden = new Map();
  return steps.flatMap((step) => {
    const after = [...new Set(step.after.flatMap((key) => hidden.get(key) ?? key))];
    if (step.state !== "succeeded" || step.job === kept) return [{ ...step, after }];
    hidden.set(step.job, after);
    return [];
  });
}

/**
 * Put each step one level after the last step that it waits for, and near those steps, so that few edges cross.
 * @template {Step} Each
 * @param {Each[]} steps
 */
export function levelsOf(steps) {
  /** @type {Map<string, number>} */
  const depths = new Map();
  for (const { job, after } of steps) depths.set(job, Math.max(-1, ...after.map((key) => depths.get(key) ?? -1)) + 1);
  /** @type {Each[][]} */
  const levels = [];
  for (const step of steps) {
    const depth = depths.get(step.job) ?? 0;
    levels[depth] ??= [];
    levels[depth].push(step);
  }
  /** Rows from the middle of the level. @type {Map<string, number>} */
  const rows = new Map();
  /** @param {Each} step */
  const wantedRow = ({ after }) => after.reduce((sum, key) => sum + (rows.get(key) ?? 0), 0) / (after.length || 1);
  for (const level of levels) {
    level.sort((one, other) => wantedRow(one) - wantedRow(other));
    for (const [row, { job }] of level.entries()) rows.set(job, row - (level.length - 1) / 2);
  }
  return levels;
}

/**
 * @typedef {object} Packing
 * @property {{x: number, y: number, line: number}[][]} places the middle of each step of each level
 * @property {number} pitch
 * @property {number} width
 * @property {number} height
 */

/**
 * Place levels of these sizes as squares that are as large as the room allows. A high level takes several columns, and
 * a long row of levels wraps like text. If even the smallest squares need more room, the result is higher than the room.
 * @param {number[]} sizes
 * @param {{width: number, height: number}} room
 * @returns {Packing}
 */
export function packed(sizes, room) {
  const highest = Math.max(...sizes);
  for (const pitch of PITCHES) {
    for (let rows = Math.min(highest, Math.floor(room.height / pitch)); rows > 0; rows--) {
      const packing = packedAt(sizes, { pitch, rows, width: room.width });
      if (packing.height <= room.height && packing.width <= room.width) return packing;
    }
  }
  return packedAt(sizes, { pitch: Math.min(...PITCHES), rows: Math.ceil(Math.sqrt(highest)), width: room.width });
}

/**
 * @param {number[]} sizes
 * @param {{pitch: number, rows: number, width: number}} limits
 * @returns {Packing}
 */
function packedAt(sizes, { pitch, rows, width }) {
  const gap = Math.round(GAP * pitch);
  /** @type {{size: number, rows: number, left: number}[][]} */
  const lines = [[]];
  let [left, right] = [gap, 0];
  for (const size of sizes) {
    const columns = Math.ceil(size / rows);
    if (left > gap && left + columns * pitch + gap > width) {
      lines.push([]);
      left = gap;
    }
    lines[lines.length - 1].push({ size, rows: Math.ceil(size / columns), left });
    left += columns * pitch + gap;
    right = Math.max(right, left);
  }
  let bottom = -gap / 2;
  const places = lines.flatMap((blocks, line) => {
    const height = Math.max(...blocks.map((block) => block.rows)) * pitch;
    bottom += gap / 2 + height;
    return blocks.map((block) =>
      Array.from({ length: block.size }, (_, index) => ({
        x: block.left + (Math.floor(index / block.rows) + 0.5) * pitch,
        y: bottom - height / 2 + ((index % block.rows) - (block.rows - 1) / 2) * pitch,
        line,
      })),
    );
  });
  return { places, pitch, width: right, height: bottom };
}
