// Shows the records of /v1/problems and /v1/incidents.
import { nodeTime } from "./api.js";
import { h, mark } from "./dom.js";
import { objectLink } from "./kinds.js";
import { link, place } from "./place.js";

/**
 * @typedef {object} Problem
 * @property {string} code
 * @property {string} severity
 * @property {{kind: string, namespace?: string, name: string, backend?: string}} subject
 * @property {string[]} nodes
 * @property {string} since A notice from the status of an object lacks it.
 * @property {string} [until] The end of an incident.
 * @property {string} message
 * @property {string} remedy
 */

const NODES_NAMED = 4;
/** @type {Record<string, string>} */
const LEVELS = { Critical: "bad", Warning: "warn" };
/** @type {[number, string][]} */
const UNITS = [[86400, "days"], [3600, "hours"], [60, "min"]];

/** @param {Problem} problem */
export const severityMark = ({ severity }) => mark(LEVELS[severity] || "faint", severity);

/** @param {Problem} problem */
export function subjectLink({ code, subject: { kind, namespace, name, backend } }) {
  const id = namespace ? `${namespace}/${name}` : name;
  const text = `${kind} ${id}`;
  if (kind === "Node") return h("a", { href: link({ page: "nodes" }) }, text);
  if (code === "BackendMissing") {
    return h("a", { href: link({ namespace: place().namespace, kind: "routes", backend: name.includes("/") ? name : id }) }, text);
  }
  return backend ? objectLink("Backend", `${namespace}/${backend}`, text) : objectLink(kind, id, text);
}

/** @param {Problem} problem */
export function lasted({ since, until }) {
  const seconds = Math.max(0, ((until ? Date.parse(until) : nodeTime()) - Date.parse(since)) / 1000);
  const [size, unit] = UNITS.find(([one]) => seconds >= 2 * one) || [1, "s"];
  return `${Math.floor(seconds / size)} ${unit}`;
}

/** @param {Problem} problem */
export function foundOn({ nodes }) {
  const more = nodes.length > NODES_NAMED ? ` and ${nodes.length - NODES_NAMED} more` : "";
  return nodes.length ? `, found on ${nodes.slice(0, NODES_NAMED).join(", ")}${more}` : "";
}

/** @param {Problem} problem */
export const problemLine = (problem) => [
  severityMark(problem), " ", subjectLink(problem), `: ${problem.message}`,
  h("small", { class: "detail" }, `${problem.code}${problem.since ? ` for ${lasted(problem)}` : ""}${foundOn(problem)}. `,
    problem.remedy.split("`").map((part, i) => (i % 2 ? h("code", {}, part) : part))),
];
