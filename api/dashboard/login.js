// @ts-check
// Asks for the token of the HTTP API. Without it there is nothing to show.

import { facts, failure, h, notice, show } from "./dom.js";
import { token, tryToken } from "./api.js";
import { field } from "./search.js";

/** The page cannot ask how the cluster was set up before it has the token, so it names all places. */
function places() {
  const code = (/** @type {string} */ text) => h("code", {}, text);
  return facts([
    ["Compose", [code("RAFTMQ_HTTP_BEARER_TOKEN"), " in the file ", code(".env"), " beside ", code("cluster.sh")]],
    ["Machines", [code("RAFTMQ_HTTP_BEARER_TOKEN"), " in ", code("/etc/raftmq/node.env"), ", or ", code("http.bearer_token"), " in ", code("raftmq.toml")]],
    ["Kubernetes", code("kubectl get secret raftmq-api-token -o jsonpath='{.data.token}' | base64 -d")],
  ]);
}

/**
 * Resolves when the API has accepted a typed token.
 * @param {boolean} refused
 * @returns {Promise<void>}
 */
export function askForToken(refused) {
  return new Promise((resolve) => {
    const input = h("input", { type: "password", name: "token", required: true, autocomplete: "current-password", autofocus: true });
    const said = h("div", {}, refused && notice("bad", "That token was refused."));
    const logIn = h("button", { type: "submit", class: "primary" }, "Log in");
    const submit = async (/** @type {Event} */ event) => {
      event.preventDefault();
      logIn.disabled = true;
      try {
        await tryToken(input.value.trim());
        box.close();
        box.remove();
        resolve();
      } catch (error) {
        show(said, error.status === 401 ? notice("bad", "That token was refused.") : failure(error));
        logIn.disabled = false;
      }
    };
    const form = h("form", { onsubmit: submit },
      h("p", {}, "This cluster's API needs a bearer token. Only this tab keeps it."),
      said,
      field("Token", input),
      h("h3", {}, "Where the token is"),
      places(),
      h("p", { class: "caption" }, "Named tokens and ", h("code", {}, "http.read_only_token"), " work, too."),
      h("div", { class: "actions" }, logIn));
    const box = h("dialog", { id: "login", "aria-label": "Log in" }, h("h2", {}, "Log in"), form);
    box.addEventListener("cancel", (event) => event.preventDefault());
    // A second Escape closes a dialog even though its cancel event is prevented.
    box.addEventListener("close", () => { if (box.isConnected) box.showModal(); });
    document.body.append(box);
    box.showModal();
  });
}

/** Forgets the token and everything on the page. */
export function logOut() {
  token.clear();
  location.reload();
}
