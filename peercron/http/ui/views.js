// The first word of each address, its place in the navigation, and its view.

/**
 * @typedef {(name: string) => import("./lib/live.js").View} ViewMaker `name` is the rest of the address
 * @type {Record<string, {place: string, load: () => Promise<ViewMaker>}>}
 */
export const VIEWS = {
  // Home
  // Jobs
  // One job
  // The editor
  // Flows
  // Lists of runs
  // One run
  // Cluster
  cluster: { place: "cluster", load: async () => (await import("./cluster/view.js")).clusterView },
  events: { place: "cluster", load: async () => (await import("./cluster/view.js")).eventsView },
  // Shared data
  // Settings
};
