// How objects of each kind are shown: columns, cells, and what is wrong with one.
import { user } from "./api.js";
import { h, list, mark } from "./dom.js";

export const idOf = ({ metadata }) => (metadata.namespace ? `${metadata.namespace}/${metadata.name}` : metadata.name);

// Where an object is on this page: the place is all in the URL, so that it can be sent to others.
export const link = (state) => `#${new URLSearchParams(Object.entries(state).filter(([, value]) => value))}`;

// The state in the URL. A namespace token has no namespace filter.
export function place() {
  const now = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
  return { ...now, namespace: user.namespace ? "" : now.namespace ?? "", kind: Object.hasOwn(kinds, now.kind) ? now.kind : "routes" };
}

// A link for a reference to a Backend in a route.
export const backendLink = ({ metadata }, { backend, namespace }) =>
  objectLink("Backend", `${namespace ?? metadata.namespace}/${backend}`, namespace ? `${namespace}/${backend}` : backend);

export function troubles({ status = {} }) {
  return [
    status.admitted === false ? status.message : null,
    ...(status.missingBackends ?? []).map((name) =>
      `there is no Backend ${name} ${name.includes("/") ? "that grants access to" : "in"} its namespace`),
    status.down ? `${status.down} of ${status.endpoints} endpoints down` : null,
    ...(status.warnings ?? []).filter((text) => !text.startsWith("all endpoints are down")),
    status.routes && status.ready === 0 && !status.down ? "it has no usable endpoint" : null,
    status.problem,
    ...(status.problems ?? []),
  ].filter(Boolean);
}

export const date = (text) => (text ? new Date(text).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "short" }) : "");

function targets({ metadata, spec }) {
  if (spec.redirect) return "a redirect";
  if (spec.respond) return "a fixed response";
  return (spec.to ?? []).map((target, i, all) => [i ? ", " : "",
    target.respond ? "a fixed response" : backendLink({ metadata }, target), all.length > 1 ? `\u00a0${target.weight ?? 100}` : ""]);
}

// Good in one word, else why not.
const state = (good) => (object) => {
  const wrong = troubles(object);
  return [object.status?.admitted === false ? mark("bad", "not admitted") : wrong.length ? null : mark("good", good),
    list(wrong)];
};

// A route's spec with the fields of its Policies.
export const effectiveSpec = ({ spec, status }) => status?.effective ?? spec;

const scheme = (route) => ((effectiveSpec(route).tls?.termination ?? "None") !== "None" ? "https" : "http");

const serves = (route) => {
  const { host = route.status?.host ?? "?", path = "/", aliases = [] } = route.spec;
  const more = aliases.length > 2 ? ` and ${aliases.length - 2} more` : "";
  return `${scheme(route)}://${host}${path}${aliases.length ? ` (also ${aliases.slice(0, 2).join(", ")}${more})` : ""}`;
};

function balancing({ spec: { balance, preferZone, limits = {} } }) {
  const scope = limits.scope === "Cluster" ? "all nodes together" : "each node";
  return list([
    balance,
    preferZone && "prefers the node's zone",
    limits.requestsPerEndpoint && `${limits.requestsPerEndpoint} requests per endpoint, from ${scope}`,
    limits.connectionsPerEndpoint && `${limits.connectionsPerEndpoint} connections per endpoint, from ${scope}`,
  ].filter(Boolean)) ?? "default";
}

const commands = ({ status: { nodes = [] } = {} }) => list(nodes.filter(({ command }) => command)
  .map(({ node, command }) => (command.includes("failed") ? mark("bad", `${node}: ${command}`) : `${node}: ${command}`))) ?? "-";

/** @param {any} route A TcpRoute or UdpRoute. */
export const portUrl = (route) => `${route.kind === "UdpRoute" ? "udp" : "tcp"}://:${route.spec.port}`;

export const kinds = {
  routes: {
    title: "Routes",
    name: "Route",
    namespaced: true,
    columns: {
      Serves: serves,
      To: targets,
      State: state("admitted"),
    },
  },
  tcproutes: {
    title: "TCP routes",
    name: "TcpRoute",
    namespaced: true,
    columns: { Port: ({ spec }) => `${spec.port}`, To: targets, State: state("admitted") },
  },
  udproutes: {
    title: "UDP routes",
    name: "UdpRoute",
    namespaced: true,
    columns: { Port: ({ spec }) => `${spec.port}`, To: targets, State: state("admitted") },
  },
  policies: {
    title: "Policies",
    name: "Policy",
    namespaced: true,
    columns: {
      Selects: ({ spec }) => list([spec.hosts?.join(", "), spec.selector].filter(Boolean)) ?? "the whole namespace",
      Fields: ({ spec }) => Object.keys(spec.route ?? {}).join(", "),
      "Applies to": ({ status = {} }) => `${status.routes ?? 0} route${status.routes === 1 ? "" : "s"}`,
      State: state("ok"),
    },
  },
  backends: {
    title: "Backends",
    name: "Backend",
    namespaced: true,
    columns: {
      Endpoints: ({ status = {} }) => `${status.ready ?? 0} of ${status.endpoints ?? 0} ready`,
      Routes: ({ status = {} }) => `${status.routes ?? 0}`,
      Balancing: balancing,
      State: state("ok"),
    },
  },
  certificates: {
    title: "Certificates",
    name: "Certificate",
    namespaced: true,
    columns: {
      Names: ({ status = {} }) => (status.names ?? []).join(", "),
      Expires: ({ status = {} }) => date(status.notAfter),
      State: state("ok"),
    },
  },
  listeners: {
    title: "Listeners",
    name: "Listener",
    adminOnly: true,
    columns: {
      Protocol: ({ spec }) => spec.protocol ?? "Http",
      Addresses: ({ status = {} }) => (status.addresses ?? []).join(", "),
      Routes: ({ status = {} }) => `${status.routes ?? 0}`,
      State: state("ok"),
    },
  },
  addresslists: {
    title: "Address lists",
    name: "AddressList",
    namespaced: true,
    columns: {
      Networks: ({ status = {} }) => `${status.networks ?? 0}`,
      "Used by": ({ status = {} }) => (status.usedBy ?? []).join(", "),
      State: state("ok"),
    },
  },
  virtualaddresses: {
    title: "Virtual addresses",
    name: "VirtualAddress",
    columns: {
      Mode: ({ spec }) => spec.mode ?? "Failover",
      Address: ({ spec }) => spec.address,
      Owner: ({ status = {} }) => status.owner ?? status.holders?.join(", ") ?? mark("bad", "none"),
      Standbys: ({ status = {} }) => (status.standbys ?? []).join(", "),
      "Last command": commands,
      State: state("ok"),
    },
  },
  shards: {
    title: "Shards",
    name: "Shard",
    columns: {
      Hosts: ({ status = {} }) => `${status.hosts ?? 0}`,
      Nodes: ({ status = {} }) => (status.nodes ?? []).join(", "),
      State: state("ok"),
    },
  },
  namespaces: { title: "Namespaces", name: "Namespace", columns: { State: state("ok") } },
  settings: { title: "Settings", name: "Settings", adminOnly: true, columns: { State: state("ok") } },
};

export const readableKinds = () => Object.entries(kinds).filter(([, { namespaced }]) => namespaced || !(user.namespace || place().namespace));

// This only hides buttons. The API enforces the roles.
export const mayWrite = (kind) => user.role === "admin" || (user.role === "editor" && !kinds[kind].adminOnly);

// objectLink("Route", "shop/cart"). A kind without a page gives plain text.
export function objectLink(name, id, text = id) {
  const kind = Object.keys(kinds).find((key) => kinds[key].name === name);
  return kind ? h("a", { href: link({ namespace: place().namespace, kind, open: id }) }, text) : text;
}
