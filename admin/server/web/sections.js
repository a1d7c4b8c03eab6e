// Fills the sections of index.html with what a function loads from the API.
import { at, h, show } from "./dom.js";

/** @type {Map<string, number>} The number of the latest load of each section. */
const turns = new Map();
/** @type {Set<string>} The sections that show data of the current page. */
const filled = new Set();

/**
 * Only the latest load counts. Old data stays while the node does not respond, unless `mayBeStale` is false.
 * @type {(id: string, load: () => any, render?: (loaded: any) => unknown, mayBeStale?: boolean) => Promise<void>}
 */
export async function fill(id, load, render = (nodes) => nodes, mayBeStale = true) {
  const turn = (turns.get(id) || 0) + 1;
  turns.set(id, turn);
  try {
    const loaded = await load();
    if (turn !== turns.get(id)) return;
    show(at(id), render(loaded));
    filled.add(id);
  } catch (error) {
    const { status, message } = /** @type {import("./api.js").ApiError} */ (error);
    if (turn !== turns.get(id) || (status === 0 && mayBeStale && filled.has(id))) return;
    show(at(id), h("p", { class: "notice" }, `Could not load: ${message}.`));
  }
}

/**
 * Empties a section, and discards the responses that are under way for it.
 * @type {(id: string, text?: string) => void}
 */
export function clear(id, text = "Loading ...") {
  turns.set(id, (turns.get(id) || 0) + 1);
  filled.delete(id);
  show(at(id), text);
}

export const clearAll = () => turns.forEach((_, id) => clear(id, id === "explained" ? "" : undefined));

/**
 * Shows the elements whose data-pages has one of these tags.
 * @param {unknown[]} tags
 */
export function reveal(tags) {
  document.querySelectorAll("[data-pages]").forEach((element) => {
    element.toggleAttribute("hidden", !(element.getAttribute("data-pages") || "").split(" ").some((tag) => tags.includes(tag)));
  });
}
