// An operator looks after workers, actions, actors and anomalies in a real browser. The environment is that of
// console.mjs. An argument selects the journeys whose names match it.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { endless, Lab, until } from "./lab.mjs";
import { launch, visit } from "./visitor.mjs";

const lab = new Lab("fleet"), big = "1234567890123456789";
process.on("exit", () => lab.stop());
process.on("SIGTERM", () => process.exit(1));

const [browser] = await Promise.all([launch(), lab.start().then(() => lab.wire())]);
await Promise.all(["oda", "otto"].map((name) => lab.addUser(name, "--role", "operator")));
const oda = await visit(browser, await lab.link("oda")), { page, button, link, see, open, concern } = oda;
const shot = (name) => process.env.SHOTS && page.screenshot({ path: `${process.env.SHOTS}/${name}.png` });
const actions = async (command) => (await lab.api(`/v1/actions?command=${command}`)).actions;
const worker = async (id) => (await lab.api("/v1/workers")).workers.find((w) => w.id === id);

/** loseAnswer lets the next POST to a path take effect, and drops its response. */
const loseAnswer = (on, path) => on.route(`**${path}`, async (route) => {
  if (route.request().method() !== "POST") return route.fallback();
  await route.fetch();
  await route.abort("aborted");
  await on.unroute(`**${path}`);
});

async function fillRequest(command, args) {
  await button("Request an action").click();
  await page.getByLabel("Command").fill(command);
  await page.getByRole("textbox", { name: "Arguments" }).fill(args);
}

async function request() {
  await button("Request it").click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

/** startGPUWorker starts lab-2, which has an idle GPU and one that another program fills. */
function startGPUWorker() {
  const { PATH } = lab.env, card = (i) => `${i}, GPU-${i}, 00000000:0${i}:00.0, 24576, [N/A], [N/A], [N/A], NVIDIA GeForce RTX 3090`;
  mkdirSync(`${lab.dir}/tools`, { recursive: true });
  writeFileSync(`${lab.dir}/tools/nvidia-smi`, `#!/bin/sh
case $1 in
--query-gpu=index,*) echo '${card(0)}'; echo '${card(1)}' ;;
--query-gpu=uuid,memory.used,*) echo 'GPU-0, 0, 0'; echo 'GPU-1, 23000, 99' ;;
esac`, { mode: 0o755 });
  lab.env.PATH = `${lab.dir}/tools:${PATH}`;
  const agent = lab.spawn("worker", "--name", "lab-2", "--slots", "3", "--data", `${lab.dir}/lab-2`, "--container-runtime", "none", "--no-discovery", "--no-gossip", "--server", lab.origin, "--token-file", `${lab.dir}/data/worker.token`);
  lab.env.PATH = PATH;
  return agent;
}

/** orders is a table in which two suppliers have different numbers of overdue orders. */
function orders() {
  const day = 86_400_000, date = (days) => new Date(Date.UTC(2025, 7, 1) + days * day).toISOString();
  return ["order,supplier,ordered,delivered", ...Object.entries({ acme: [150, 158, 163], bolt: [151, 159] }).flatMap(([name, lost]) =>
    Array.from({ length: 184 }, (_, i) => `${name}-${i},${name},${date(i)},${lost.includes(i) ? "" : date(i + 5 + ((i * 7) % 10) / 5)}`))].join("\n");
}

const journeys = {
  async "a request takes effect once, and a deliberate repeat again"() {
    await open("Actions");
    await fillRequest("paint", "{}");
    await button("Request it").dblclick();
    await page.getByRole("dialog").waitFor({ state: "detached" });
    await oda.quiet();
    assert.equal((await actions("paint")).length, 1, "after a double click");
    await fillRequest("paint", "{}");
    await loseAnswer(page, "/v1/actions");
    await button("Request it").click();
    await see("does not answer");
    assert.equal((await actions("paint")).length, 2, "the same request later is a new one");
    await request();
    assert.equal((await actions("paint")).length, 2, "after a lost answer");
    await fillRequest("paint", "{}");
    await loseAnswer(page, "/v1/actions");
    await button("Request it").click();
    await see("does not answer");
    await page.getByRole("textbox", { name: "Arguments" }).fill('{"coats": 2}');
    await request();
    assert.equal((await actions("paint")).length, 4, "a changed form is a new request");
  },
  async "a token whose answer was lost is created once, and shown"() {
    const admin = await visit(browser, await lab.link());
    await admin.open("Cluster");
    await admin.page.getByLabel("Name", { exact: true }).fill("uma");
    await loseAnswer(admin.page, "/v1/tokens");
    await admin.button("Create a token").click();
    await admin.see("does not answer");
    await admin.button("Create a token").click();
    await admin.see("The new token");
    assert.equal((await lab.api("/v1/tokens")).tokens.filter((t) => t.name === "uma").length, 1);
    await admin.context.close();
  },
  async "large numbers keep their digits in requests, dead letters and events"() {
    await open("Actions");
    await fillRequest("ship", `{"order": ${big}}`);
    await request();
    assert.match(await lab.run("actions", "show", (await actions("ship"))[0].id), new RegExp(big));
    await button("ship").click();
    await see(`{"order":${big}}`);
    await lab.run("actions", "request", "refund", "--args", `{"order":${big}1}`, "--ttl", "1s");
    await page.locator("#gave-up").getByText(`{"order":${big}1}`).waitFor();
    await open("Events");
    await page.getByLabel("Filter events").fill(big);
    await until(async () => assert.equal(await page.locator(".stream li").count(), 1));
    await page.locator(".stream li button").click();
    await see(`"order": ${big}`);
  },
  async "a dry run says so, and shows its result"() {
    await open("Actions");
    await fillRequest("drain_worker", '{"worker_id": "lab-1"}');
    await page.getByLabel("Dry run").check();
    await request();
    const { id } = (await actions("drain_worker"))[0], row = page.locator(`tr[data-id="${id}"]`);
    await row.getByText("succeeded, dry run").waitFor();
    await row.getByText(JSON.stringify((await lab.api(`/v1/actions/${id}`)).result).slice(0, 60)).waitFor();
    assert.match(await lab.run("actions", "show", id), /succeeded, dry run/);
    await shot("actions");
  },
  async "Approve applies to the request that was read"() {
    const ask = (command) => lab.run("actions", "request", command, "--args", `{"order":${big}}`, "--approval", "--ttl", "12h", ...lab.as("otto"));
    const state = async (command) => (await actions(command))[0].state, rest = (row) => button("Approve", row).hover();
    const click = async () => {
      await page.mouse.down();
      await page.mouse.up();
    };
    await ask("first");
    await open("Overview");
    await concern("first").getByText(big).waitFor();
    await rest(concern("first"));
    await ask("second");
    await see("Paused under the pointer");
    await click();
    await until(async () => assert.notEqual(await state("first"), "awaiting_approval"));
    assert.equal(await state("second"), "awaiting_approval");
    await concern("second").waitFor();

    await open("Actions");
    await rest(page.locator(".ask", { hasText: "second" }));
    await ask("third");
    await button("Approve", page.locator(".ask", { hasText: "third" })).waitFor();
    await lab.run("actions", "cancel", (await actions("second"))[0].id); // the third would move up
    await see("Paused under the pointer");
    await page.mouse.move(0, 0);
    await page.locator(".ask", { hasText: "second" }).waitFor({ state: "detached" });
    await see(/^Live$/);
    await button("Reject").click();
  },
  async "a held actor's alarm names it, and leads to Skip"() {
    await lab.api("/v1/jobs", { id: "till", spec: { name: "till", actor: true, persistent: true, retry: { max_attempts: 1, backoff: "12h", backoff_cap: "12h" },
      command: ["sh", "-c", `"$0" state --save '{"order":${big}}'; "$0" recv; exit 1`, process.env.ENTROPY] } });
    await lab.run("send", "till", `{"pay":${big}}`);
    await open("Overview");
    await button("Skip message 1", concern("Actor till is held")).waitFor();
    await shot("overview");
    await link("See the actor", concern("Actor till is held")).click();
    await page.locator(".why li", { hasText: "Next step" }).getByText("entropy release --skip 1 till").waitFor();
    await see(`"order": ${big}`);
    await button("Skip message 1").click();
    await page.getByRole("dialog").getByText(`{"pay":${big}}`).waitFor();
    await button("Skip it").click();
    await see("Rejected messages");
    await lab.run("cancel", "till");
  },
  async "the events filter searches the whole journal"() {
    const id = await lab.run("submit", "--name", "needle", "--hold", "--", "true");
    await lab.run("cancel", id);
    await lab.api("/v1/jobs", { jobs: Array.from({ length: 700 }, () => ({ hold: true, spec: { name: "hay", command: ["true"] } })) });
    await open("Events");
    const { number } = await lab.api(`/v1/jobs/${id}`);
    for (const text of ['"needle"', `${number}`, `job. ${number} needle`]) {
      await page.getByLabel("Filter events").fill(text);
      await until(async () => assert.deepEqual(await page.locator(".stream li > :nth-child(3)").allInnerTexts(), (await lab.api(`/v1/events?entity=job:${id}`)).events.map((e) => e.event_type).reverse()));
    }
    await page.getByLabel("Filter events").fill("no-such-word");
    await see("No events match");
  },
  async "imported anomalies keep to their entities and days, and can be muted"() {
    writeFileSync(`${lab.dir}/events.jsonl`, await lab.run("generate", "--days", "14", "--entities", "5", "--overlay", "drift,entity=3,step=process,from=12d,for=2d"));
    writeFileSync(`${lab.dir}/orders.csv`, orders());
    await lab.run("import", "events.jsonl");
    await lab.run("import", "--source", "erp", "--time", "delivered", "--duration", "ordered", "--entity", "supplier", "--key", "order", "orders.csv");
    await open("Overview");
    await concern("Anomaly in supplier:acme, supplier:bolt").getByText("supplier:acme (3 cases), supplier:bolt (2 cases)").waitFor();
    await concern("supplier:3").waitFor();
    assert.doesNotMatch(await concern("supplier:3").innerText(), /acme|bolt/);
    await open("Anomalies");
    await link("supplier:bolt", page.locator(".detected")).click();
    await until(async () => assert.deepEqual((await page.locator('[data-mark="overdue"] text').allTextContents()).map((t) => t.match(/\w+-\d+/)[0]), ["bolt-151", "bolt-159"]));
    await link("supplier:3, process", page.locator(".detected")).click();
    await oda.quiet();
    assert.equal(await page.locator(".heat tr", { hasText: "supplier:" }).count(), 0, "an old anomaly is painted on today");

    await button("Mute").click();
    await page.getByLabel("For", { exact: true }).fill("1 h 30 min");
    await page.getByLabel("Reason").fill("new scanner");
    await button("Mute it").click();
    await see("(muted)");
    await page.locator(".mutes").getByText("new scanner").waitFor();
    await shot("anomalies");
    assert.deepEqual(await oda.audit(), []);
    assert.doesNotMatch(await lab.run("status"), /supplier:3/);
    await button("Unmute").click();
    await button("Mute").waitFor();
    assert.match(await lab.run("status"), /supplier:3/);
  },
  async "a phone's menu has every page"() {
    const names = await page.locator(".rail nav a").evaluateAll((all) => all.map((a) => [a.firstChild.textContent, a.pathname]));
    await page.setViewportSize({ width: 390, height: 800 });
    for (const [name, path] of names) {
      await button("Menu").click();
      await page.getByRole("dialog").getByRole("link", { name }).click();
      await page.waitForURL((u) => u.pathname === path);
    }
    await button("Menu").click();
    await button("Sign out", page.getByRole("dialog")).waitFor();
    await shot("menu");
    assert.deepEqual(await oda.audit(), []);
    await page.keyboard.press("Escape");
    await page.setViewportSize({ width: 1440, height: 900 });
  },
  async "a worker's GPUs and jobs are reported truly when its agent is killed"() {
    const agent = startGPUWorker(), host = page.locator(".wall > li", { hasText: "lab-2" });
    const gpus = (...states) => until(async () => assert.deepEqual(await host.locator(".gpu").allInnerTexts(), states));
    await open("Workers");
    await gpus("free", "busy");
    await shot("workers");
    assert.match(await lab.run("workers", "--gpus"), /GPU-1 +busy/);
    await button("Idle GPUs").click();
    await gpus("free");
    for (const id of ["one", "two"]) await lab.run("submit", "--id", id, "--name", id, "--worker", "lab-2", ...(id === "one" ? ["--no-retry"] : []), "--", ...endless(lab));
    for (const id of ["one", "two"]) await lab.reaches(id, "running");
    await lab.crash(agent);
    await host.waitFor({ state: "detached" });
    await button("By job").click();
    await gpus("lost", "lost");
    assert.match(await lab.run("workers", "--gpus"), /GPU-0 +lost/);
    await until(async () => assert.notEqual((await lab.api("/v1/jobs/two")).state, "running"));
    startGPUWorker();
    await until(async () => assert.equal((await worker("lab-2")).running, 2));
    const account = async () => {
      await open("Overview");
      const story = page.locator(".story li", { hasText: "lab-2" });
      await story.getByText("Its 2 jobs kept running.").waitFor();
      for (const id of ["one", "two"]) assert.equal(await page.locator(`.night a[href="/ui/jobs/${id}"]`).count(), 1, id);
      return story.locator("h3").innerText();
    };
    const before = await account();
    oda.excused = /^(unreachable|503)/;
    await lab.restart();
    await page.reload();
    assert.equal(await account(), before);
  },
  async "Evacuate accepts a duration as the console writes it"() {
    await open("Workers");
    await link("lab-1").click();
    await button("Evacuate").click();
    await page.getByLabel("Time limit").fill("5 min");
    await button("Evacuate it").click();
    await see(/^Evacuation: /);
    await button("Resume").click();
  },
  async "signing out ends only that session, and a new link works in the same tab"() {
    const used = await lab.link("otto"), otto = await visit(browser, used), other = await visit(browser, await lab.link("otto"));
    const [{ name, value }] = await otto.context.cookies(), status = async (v) => (await fetch(`${lab.server}/v1/session`, { headers: { Cookie: `${name}=${v}`, Connection: "close" } })).status;
    assert.equal(await status(value), 200);
    await otto.button("Sign out").click();
    await otto.button("Sign in").waitFor();
    assert.equal(await status(value), 401, "a copy of the cookie works");
    await otto.page.goto(used);
    await otto.see(/already been used/);
    await otto.page.goto(await lab.link("otto"));
    await otto.see("otto, operator");
    oda.excused = /^(unreachable|503)/;
    await lab.restart();
    assert.deepEqual([await status(value), await status((await other.context.cookies())[0].value)], [401, 200], "after a restart");
  },
};

const only = new RegExp(process.argv[2] ?? "");
let failed = 0;
for (const [name, journey] of Object.entries(journeys).filter(([n]) => only.test(n)))
  try {
    await journey();
    assert.deepEqual(oda.faults, [], "the page has faults");
    console.log(`ok   ${name}`);
  } catch (e) {
    failed++;
    console.log(`FAIL ${name}: ${e.stack}\n  ${oda.faults.splice(0).join("\n  ")}\n  at ${page.url()}: ${(await page.locator("body").innerText()).replace(/\s+/g, " ").slice(0, 1500)}`);
    await page.setViewportSize({ width: 1440, height: 900 });
    await page.reload();
  }
await browser.close();
process.exit(failed ? 1 : 0);
