// @ts-check
// Bans: clients, users, addresses and networks that may not connect.

import { adminButton, h, heading, notice, show } from "./dom.js";
import { ask, query } from "./api.js";
import { named } from "./accounts.js";
import { confirm } from "./dialog.js";
import { exact } from "./format.js";
import { byCursor, List } from "./list.js";
import { field, fixed, input, select, valuesOf } from "./search.js";
import { table } from "./table.js";
import { time } from "./time.js";

/** @type {[string, string][]} */
const KINDS = [["clientid", "Client"], ["username", "User"], ["peerhost", "Address"], ["peerhost_net", "Network"]];

/** @param {string} id */
const kindOf = (id) => KINDS.find(([known]) => known === id)?.[1] ?? id;

/** @type {[string, string][]} Minutes and title. */
const LENGTHS = [["10", "10 minutes"], ["60", "1 hour"], ["1440", "1 day"], ["43200", "30 days"], ["", "Until it is lifted"]];

/** @param {Element} view */
export function open(view) {
  const list = new List({
    label: "Bans",
    read: byCursor("/banned"),
    draw: ({ rows }, remark) => banTable(rows, remark, list),
    empty: () => h("p", {}, "Nobody is banned."),
  });
  const add = adminButton("Ban…", () => askToBan(null, (text) => list.say(0, text)), { class: "primary", "data-action": "ban" });
  show(view, heading("Bans", "The cluster refuses these clients on every node.", add), list.element);
  list.search({});
  return list.follow();
}

/**
 * @param {any[]} rows
 * @param {import("./table.js").Remark | null} remark
 * @param {List} list
 */
function banTable(rows, remark, list) {
  /** @type {import("./table.js").Column<any>[]} */
  const columns = [
    { title: "Banned", phone: "lead", cell: (row) => h("strong", {}, named(row.who)) },
    { title: "Kind", kind: "fixed", cell: (row) => kindOf(row.as) },
    { title: "Until", kind: "fixed", sort: "until", cell: (row) => (row.until === "infinity" ? "further notice" : time(row.until)) },
    { title: "Reason", phone: "hidden", cell: (row) => row.reason || "–" },
    { title: "By", phone: "hidden", cell: (row) => row.by },
    { title: "Since", kind: "fixed", phone: "hidden", only: "wide", sort: "-at", cell: (row) => time(row.at) },
    { title: "Action", kind: "fixed", phone: "side", cell: (row, at) => adminButton("Lift…", () => askToLift(row, (text) => list.say(at, text)), { "data-action": "lift", "aria-label": `Lift the ban of ${row.who}` }) },
  ];
  return table({ label: "Bans", columns, rows, remark, order: list.order(), attributes: (row) => ({ "data-ban": row.who }) });
}

/**
 * @param {any} row
 * @param {(text: string) => void} done
 */
export function askToLift({ as, who }, done) {
  confirm({
    title: "Lift this ban?",
    content: `${kindOf(as)} ${exact(who)} can connect again at once.`,
    verb: "Lift the ban",
    act: () => ask(`/banned${query({ as, who })}`, { method: "DELETE" }),
    done: () => done(`The ban of ${exact(who)} was lifted.`),
    isHarmless: true,
  });
}

/**
 * The ban in force, or `undefined`.
 * @param {{ as: string, who: string }} target
 */
export async function banOf({ as, who }) {
  const { body } = await ask(`/banned${query({ as, who })}`);
  // The API writes an address in its own form.
  return body.find((/** @type {any} */ ban) => ban.who === who || as.startsWith("peerhost"));
}

/**
 * @param {any} ban
 * @param {(text: string) => void} lifted
 */
export function banNotice(ban, lifted) {
  const until = ban.until === "infinity" ? "until the ban is lifted" : `until ${time(ban.until)}`;
  return notice("warn", h("strong", {}, `${kindOf(ban.as)} ${exact(ban.who)} is banned ${until}. `), `By ${ban.by}${ban.reason ? `: ${ban.reason}` : "."} `,
    adminButton("Lift…", () => askToLift(ban, lifted), { "data-action": "lift" }));
}

/**
 * Asks for the details of a ban, and bans.
 * @param {string | null} client `null`: the operator names the target.
 * @param {(text: string) => void} done
 */
export function askToBan(client, done) {
  const form = h("form", { class: "stack" },
    client === null ? [
      field("What", select("as", "clientid", KINDS)),
      field("Name, address or network", input("who", "", { required: true, "data-exact": true, placeholder: "sensor-17, 10.0.0.9 or 10.0.0.0/8" })),
    ] : fixed("Client", client),
    field("For", select("minutes", "60", LENGTHS)),
    field("Reason, for other operators", input("reason", "", { maxlength: 256 })));
  const target = () => (client === null ? { as: valuesOf(form).as, who: valuesOf(form).who } : { as: "clientid", who: client });
  const check = async () => {
    const ban = await banOf(target());
    const lifted = (/** @type {string} */ text) => { form.closest("dialog")?.close(); done(text); };
    return ban ? { content: banNotice(ban, lifted), verb: "Replace that ban" } : null;
  };
  const act = () => {
    const values = valuesOf(form);
    const until = values.minutes ? new Date(Date.now() + Number(values.minutes) * 60_000).toISOString() : "infinity";
    return ask("/banned", { method: "POST", body: { ...target(), reason: values.reason, until, by: "dashboard" } });
  };
  confirm({
    title: "Ban",
    content: [form, notice("warn", "Matching clients are disconnected at once, on all nodes. Their sessions stay until they expire.")],
    verb: "Ban",
    form,
    check,
    act,
    done: ({ body }) => done(`${kindOf(body.as)} ${exact(body.who)} is banned ${body.until === "infinity" ? "until you lift the ban" : `until ${time(body.until)}`}.`),
  });
}
