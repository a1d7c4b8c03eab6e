// The form that uploads a certificate. The key goes from its file into the requests, and never into the page.
import { call, find, objectPath } from "./api.js";
import { at } from "./dom.js";
import { openForm } from "./editor.js";
import { fieldError, resetFields, showFieldErrors } from "./form.js";
import { link } from "./place.js";

const FILES_BYTES_MAX = 256 << 10;

const fieldset = /** @type {HTMLFieldSetElement} */ (at("upload"));
const inputs = /** @type {HTMLInputElement[]} */ (Array.from(fieldset.querySelectorAll("[name]")));
const [chainInput, keyInput, passwordInput, namespaceInput, nameInput] = inputs;

/** @type {[RegExp, string][]} */
const INPUT_OF_PATH = [
  [/spec\.chain$/, "chain"], [/spec\.key$/, "key"], [/^password$/, "password"], [/metadata\.namespace$/, "namespace"], [/metadata\.name$/, "objectName"]];

/** @type {(file: File) => Promise<string>} */
async function base64Of(file) {
  return btoa(Array.from(new Uint8Array(await file.arrayBuffer()), (byte) => String.fromCharCode(byte)).join(""));
}

/**
 * Has the node convert the files, and reports its errors at their inputs.
 * @returns {Promise<{chain: string, key: string, commonName: string}>}
 */
async function convertFiles() {
  const chosen = [chainInput, keyInput].flatMap((input) => Array.from(input.files || [], (file) => ({ file, path: `spec.${input.name}` })));
  if (!chosen.length) throw fieldError("spec.chain", "select the file with the certificate");
  const files = [];
  let bytes = 0;
  for (const { file, path } of chosen) {
    bytes += file.size;
    if (bytes > FILES_BYTES_MAX) throw fieldError(path, "the files are larger than 256 KiB");
    files.push(await base64Of(file).catch(() => Promise.reject(fieldError(path, `the file ${file.name} cannot be read; select it again`))));
  }
  return call("POST", "v1/certificate-files", { files, password: passwordInput.value || undefined }).catch((error) => {
    if (!error.errors.length) throw error;
    const [{ path, message }, password] = error.errors;
    const source = chosen.find((_, i) => path === `files[${i}]`);
    if (!source) throw fieldError("spec.key", message);
    throw fieldError(password ? password.path : source.path, `the file ${source.file.name} ${message}`);
  });
}

/** @returns {Promise<import("./editor.js").Request>} */
async function request() {
  const { chain, key, commonName } = await convertFiles();
  if (!chain) throw fieldError("spec.chain", "select the file with the certificate");
  if (!key) throw fieldError("spec.key", "select the file with the private key");
  const namespace = namespaceInput.value.trim() || "default";
  const name = nameInput.value.trim() || commonName.toLowerCase().replace("*", "wildcard").replace(/[^a-z0-9.]+/g, "-");
  if (!name) throw fieldError("metadata.name", "enter a name, because the certificate has no common name");
  const stored = await find(objectPath("certificates", `${namespace}/${name}`));
  const metadata = stored ? stored.metadata : { namespace, name };
  if (metadata.annotations) delete metadata.annotations["skein/acme-directory"];
  return {
    method: "POST",
    path: "v1/apply",
    parameters: { checkVersions: true },
    body: { items: [{ kind: "Certificate", metadata, spec: { chain, key } }] },
    precondition: stored ? {} : { "If-None-Match": "*" },
    isManaged: Boolean(metadata.labels && metadata.labels["skein.dev/managed-by"]),
    done: () => { location.hash = link({ kind: "certificates", open: `${namespace}/${name}` }); },
  };
}

/** @param {Record<string, string>} [presets] */
export function uploadCertificate(presets) {
  resetFields(inputs, presets);
  openForm("Upload a certificate", {
    element: fieldset,
    state: () => JSON.stringify(inputs.map(({ value }) => value)),
    request,
    showErrors: (errors) => showFieldErrors(inputs, INPUT_OF_PATH, errors),
    forget: () => { chainInput.value = keyInput.value = passwordInput.value = ""; },
  });
}
