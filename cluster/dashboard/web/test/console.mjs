// Journeys through the console in a real browser. After signing in they only click, type and
// scroll. TestConsole sets the environment: ENTROPY is the program, LAB an empty directory,
// CHROMIUM the browser. With SHOTS, a screenshot of every page is saved in that directory.
// An argument selects the journeys whose names match it.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { anomalies, importAnomalies } from "./anomalies.mjs";
import { endless, fill, Lab, until } from "./lab.mjs";
import { launch, visit, walk } from "./visitor.mjs";

const { SHOTS } = process.env, soak = process.env.SOAK === "true";
const lab = new Lab("used"), empty = new Lab("empty", ["--tls"]), odd = new Lab("odd");
process.on("exit", () => [lab, empty, odd].forEach((l) => l.stop()));
process.on("SIGTERM", () => process.exit(1));

const browser = await launch();
const visitors = [];
const enter = async (link) => { visitors.push(await visit(browser, link)); return visitors.at(-1); };
await Promise.all([lab.start().then(() => lab.wire()).then(() => fill(lab)), empty.start()]);
const admin = await enter(await lab.link()), { page, button, link, see, open, concern } = admin;
const pages = ["Overview", "Jobs", "Workers", "Anomalies", "Actions", "Schedules", "Events", "Cluster"];
const lists = (query) => admin.lists(lab, query);
const field = (label) => page.getByLabel(label, { exact: true });

const journeys = {
  async "the overview, status and the API name the same problems"() {
    await open("Overview");
    for (const text of ["sweep: 5 of 30 members failed", "Worker lab-2 is lost", "stranded is stuck on lost worker lab-2", "fit failed", "wants-gpus can never run"]) await concern(text).waitFor();
    await concern("drain_worker").getByText("rack-seven").waitFor();
    await until(async () => {
      await open("Overview");
      const { concerns } = await lab.api("/v1/attention"), status = await lab.run("status");
      assert.deepEqual(await page.locator(".needs li").evaluateAll((all) => all.map((li) => li.dataset.key)), concerns.map((c) => c.key));
      for (const c of concerns) assert.ok(status.includes(c.title), `status lacks ${c.title}`);
    });
  },
  async "jobs with generated IDs are shown by number and name"() {
    const submit = (name, ...args) => lab.run("submit", "--name", name, "--priority", "100", "--max-attempts", "1", ...args);
    const shards = await submit("shards", "--array", "0-1", "--", "test", "{}", "=", "0"), merge = await submit("merge", "--after", shards, "--", "true");
    const gate = await submit("gate", "--hold", "--", "true"), behind = await submit("behind", "--after", gate, "--", "true");
    await lab.reaches(merge, "failed");
    const [array, first] = await Promise.all([shards, gate].map(async (id) => (await lab.api(`/v1/jobs/${id}`)).number));
    await open("Overview");
    await concern("merge failed").getByText(`Member ${array}.1 of its dependency, array ${array} (shards), failed`).waitFor();
    assert.ok((await lab.run("status")).includes(`member ${array}.1 of its dependency, array ${array} (shards), failed`));
    for (const text of ["merge failed", "shards: 1 of 2"]) await button("Dismiss", concern(text)).click();
    await open("Jobs");
    await page.locator(`[data-id="${behind}"]`).getByText(`waiting for job ${first} (gate)`).waitFor();
    await link("behind").click();
    await see(`It is waiting for job ${first} (gate) to succeed.`);
    await see(`entropy explain ${first}`);
    assert.doesNotMatch(await page.locator("main").innerText(), /[0-9a-f]{8}-[0-9a-f]{4}-/);
    await link("gate").click();
    await see(`entropy release '#${first}'`);
    await open("Events");
    await link(`job ${array}.1 (shards)`).waitFor();
    await lab.run("cancel", behind, gate);
  },
  async "a sweep that --max-failures holds needs attention"() {
    await lab.run("submit", "--id", "braked", "--name", "braked", "--array", "0-5%1", "--max-failures", "1", "--max-attempts", "1", "--priority", "100", "--", "false");
    await until(async () => { await open("Overview"); assert.equal(await concern("braked is held because too many members failed").count(), 1); });
    await link("See the causes", concern("braked is held")).click();
    await button("Release").waitFor();
    await lab.run("cancel", "braked");
    await until(async () => { await open("Overview"); assert.equal(await concern("braked is held").count(), 0); });
  },
  async "a project's job shows the files that it changed"() {
    mkdirSync(`${lab.dir}/project`);
    writeFileSync(`${lab.dir}/project/fit.sh`, "echo 42 > model.txt");
    await lab.run("submit", "--id", "shipped", "--name", "shipped", "--project", "project", "--priority", "100", "--wait", "--", "sh", "fit.sh");
    const fetch = `entropy fetch ${(await lab.api("/v1/jobs/shipped")).number}`;
    await open("Overview");
    await see(fetch);
    await admin.job("shipped");
    await see("It changed 1 file (3 B)");
    await see(fetch);
    assert.equal(await page.getByText("It has saved no files").count(), 0);
  },
  async "a job's page shows its tree, and sends to an actor"() {
    const spawn = `"${process.env.ENTROPY}" submit --id tree-child --name twig --hold -- true && exec "${process.env.ENTROPY}" recv`;
    await lab.run("submit", "--id", "tree-root", "--name", "trunk", "--actor", "--priority", "100", "--", "sh", "-c", spawn);
    await page.goto(new URL("/ui/jobs/tree-root", page.url()).href);
    await page.locator(".tree a", { hasText: "twig" }).click();
    await page.locator(".tree a", { hasText: "trunk" }).click();
    await page.evaluate(() => { window.prompt = () => '{"go": true}'; });
    await button("Send a message").click();
    await lab.run("wait", "tree-root");
    assert.equal((await lab.run("logs", "tree-root")).split("\n").find((l) => l.startsWith("{")), '{"go":true}');
    await link("List all descendants").click();
    assert.deepEqual((await lists("ancestor=tree-root")).map((j) => j.id), ["tree-child"]);
    await lab.run("cancel", "tree-child");
  },
  async "a held actor's headline does not depend on its explanation"() {
    await lab.run("submit", "--id", "held-actor", "--persistent", "--max-attempts", "1", "--priority", "100", "--", "false");
    await page.route("**/held-actor/explain", (route) => route.fulfill({ json: {} }));
    await page.goto(new URL("/ui/jobs/held-actor", page.url()).href);
    await page.getByText(/^\s*Held\.$/).waitFor();
    await lab.run("cancel", "held-actor");
  },
  async "each view, sort and filter lists what the API lists"() {
    await open("Jobs");
    const reason = page.locator('[data-id="wants-gpus"] .outcome', { hasText: "can never run" });
    assert.ok(await reason.evaluate((e) => e.scrollWidth <= e.clientWidth && e.scrollHeight <= e.clientHeight), "the reason is cut");
    await button("admin", page.locator('[data-id="flaky"]')).click();
    await lists(`user=${(await lab.api("/v1/jobs/flaky")).principal}`);
    await link("flaky").click();
    await see(/after the backoff, in [\d.]+ (h|min|s)/);
    await open("Jobs");
    for (const [view, state] of [["Running", "running"], ["Failed", "failed"], ["Waiting", "pending,scheduled,retrying,lost"], ["Succeeded", "succeeded"], ["Canceled", "canceled"]]) {
      await button(view).click();
      const jobs = await lists(`state=${state}`);
      assert.ok(jobs.length && jobs.every((j) => state.split(",").some((s) => (j.array ? j.array.states[s] : j.state === s))), view);
    }
    await button("All").click();
    for (const [column, sort] of [["Name", "name"], ["Name", "-name"], ["Owner", "owner"], ["State", "state"], ["Number", "-number"], ["Number", "number"]]) {
      await page.locator("th").getByRole("button", { name: column }).click();
      await lists(`sort=${sort}`);
    }
    await field("Owner").pressSequentially("bob");
    await field("Submitted").selectOption("Last 24 hours");
    assert.ok((await lists("sort=number&user=bob")).every((j) => j.principal === "person:bob"));
    await field("Filter jobs").pressSequentially("gri");
    await lists("sort=number&user=bob&search=gri");
    await page.keyboard.type("d-3"); // the focus has survived the pause
    assert.equal((await lists("sort=number&user=bob&search=grid-3")).length, 1);
    await page.reload();
    await lists("sort=number&user=bob&search=grid-3");
    await field("Filter jobs").fill("nothing-like-this");
    await see("No jobs match");
  },
  async "the list stays still, scrolls to its end, and exports every row"() {
    await open("Jobs");
    await lists("limit=100");
    admin.requests.length = 0;
    for (const id of ["tick-1", "tick-2"]) { // two refreshes pass
      await lab.run("submit", "--id", id, "--hold", "--", "true");
      await page.locator(`[data-id="${id}"]`).waitFor();
    }
    assert.deepEqual(admin.requests.filter((u) => u.includes("/v1/jobs?") && !/limit=100$/.test(u)), [], "an untouched list fetched more");
    await page.mouse.move(700, 500);
    await until(async () => {
      await page.mouse.wheel(0, 20_000);
      assert.equal(await page.getByText("Next page").count(), 1);
    });
    await lists("limit=1000");
    await page.getByText("Next page").click();
    await lists(`limit=1000&cursor=${(await lab.api("/v1/jobs?collapse=true&limit=1000")).next}`);
    await page.locator('[data-id="oldest"]').scrollIntoViewIfNeeded();
    const rows = readFileSync(await admin.download(page.getByText("Export CSV")), "utf8").trim().split("\n").length - 1;
    assert.equal(rows, Object.values((await lab.api("/v1/status")).jobs).reduce((a, b) => a + b));
    assert.ok(rows > 50_000);
  },
  async "an array is one row, and its page has the causes and the results"() {
    await open("Jobs");
    await button("Failed").click();
    await page.locator('[data-id="sweep"]').getByText("25 succeeded, 5 failed").waitFor();
    await button("Members of sweep").click();
    await until(async () => assert.deepEqual(await admin.ids("tr.member[data-id]"), [3, 7, 11, 19, 23].map((i) => `sweep.${i}`)));
    await link("sweep").click();
    await page.locator(".command", { hasText: "sh -c 'case {} in" }).waitFor();
    await until(async () => assert.match((await page.locator(".causes li").allInnerTexts()).join("|"), /^3\s+CUDA out of memory[^|]*\|2\s+no such file[^|]*$/));
    const archive = await admin.download(link("Download all results")), names = execFileSync("tar", ["-tf", archive], { encoding: "utf8" }).trim().split("\n");
    assert.equal(names.filter((n) => n.endsWith("/score.txt")).length, 25);
    assert.equal(execFileSync("tar", ["-xOf", archive, "29/score.txt", "MISSING.txt"], { encoding: "utf8" }), "score 29\n5 of 30 members have not succeeded, and have no results here\n");
    await admin.job("grid-0");
    await button("Release").waitFor();
    assert.equal(await button("Hold").count(), 0, "every member is already held");
    await button("Cancel").click();
    await see("This cancels 10,000 members; none is running");
    await button("Keep it").click();
  },
  async "a failed job opens at its error, and the search finds it"() {
    await open("Overview");
    await link("See the job", concern("typo failed")).click(); // it never started, so it has no log
    await see(/Failed .* without starting/);
    await see("1 h 30 min");
    await open("Overview");
    await button("Dismiss", concern("typo failed")).click(); // later journeys need room above the list's fold
    await concern("typo failed").waitFor({ state: "detached" });
    await link("See the job", concern("stranded is stuck")).click();
    await see("Next step:");
    assert.equal(await page.getByText("has been silent since").count(), 1);
    assert.deepEqual(await admin.raw(), []);
    await open("Overview");
    await link("Read the log", concern("fit failed")).click();
    await until(async () => {
      const [error, box] = await Promise.all([page.locator(".log .stderr", { hasText: "ValueError: the loss is NaN" }).boundingBox(), page.locator(".log").boundingBox()]);
      assert.ok(error.y >= box.y && error.y + error.height <= Math.min(900, box.y + box.height), "the traceback is not on the screen");
    });
    await page.locator(".log .stdout", { hasText: "step 400" }).waitFor();
    await field("Search the whole log").fill("valueerror");
    await page.keyboard.press("Enter");
    await page.locator(".log li", { hasText: "stderr:3 ValueError" }).waitFor();
  },
  async "the link to each kind of anomaly shows its picture"() {
    await odd.start();
    await Promise.all([odd.wire(), importAnomalies(odd)]);
    const v = await enter(await odd.link()), picture = v.page.locator(".timeline");
    await until(async () => { const s = await odd.api("/v1/entropy"); assert.ok(s.state === "live" && s.row === s.last_row); });
    for (const { name, entity, step, shows, marks } of anomalies) {
      await until(async () => (await odd.api(`/v1/entropy/deviations?${new URLSearchParams({ entity, step, bounded: true })}`)).deviations[0].id);
      await v.page.goto(`${odd.origin}/ui/anomalies?${new URLSearchParams({ entity, step })}`);
      await picture.locator('[data-mark="alarm"]').waitFor();
      assert.equal(await picture.getAttribute("data-shows"), shows, name);
      const drawn = await picture.locator("[data-mark]").evaluateAll((all) => all.map((m) => m.dataset.mark)), box = await picture.boundingBox();
      assert.deepEqual(marks.filter((m) => !drawn.includes(m)), [], `the picture of "${name}" lacks marks`);
      assert.doesNotMatch(await picture.innerHTML(), /NaN|undefined|Infinity/, name);
      assert.ok(box.y + box.height < 900, `the picture of "${name}" needs scrolling`);
      if (name === "outage") await picture.getByText("0 before, 25 in the shaded period").waitFor();
      if (name === "open rows") assert.deepEqual((await picture.locator('[data-mark="overdue"] text').allTextContents()).map((text) => text.match(/PO-\d+/)[0]), ["PO-4150", "PO-4158", "PO-4163"]);
    }
    assert.deepEqual(await v.audit(), []);
    await v.context.close();
    odd.stop();
  },
  async "the anomalies are those of the command line"() {
    await open("Anomalies");
    for (const more of await page.getByRole("button", { name: /^Show \d+ more/ }).all()) await more.click();
    await page.locator(".detected").getByRole("link", { name: "supplier:3, process" }).first().click();
    await page.getByRole("heading", { name: "supplier:3, process" }).waitFor();
    await until(async () => {
      const listed = JSON.parse(await lab.run("surprise", "--limit", "1000", "-o", "json")).map((d) => d.id);
      for (const id of await admin.ids(".detected li")) assert.ok(listed.includes(id), `entropy surprise does not list ${id}`);
    });
  },
  async "every page is accessible, light and dark, wide and narrow"() {
    const bad = [], then = (first, name) => async () => { await open(first); await link(name).click(); };
    const ways = { ...Object.fromEntries(pages.map((p) => [p.toLowerCase(), () => open(p)])), job: () => admin.job("fit"), array: () => admin.job("sweep"), worker: then("Workers", "lab-1"), lost: then("Workers", "lab-2"), form: async () => { await open("Jobs"); await button("Submit a job").click(); } };
    for (const [name, reach] of Object.entries(ways)) {
      await reach();
      for (const [theme, width] of [["light", 1440], ["dark", 390], ...(soak || SHOTS ? [["dark", 1440], ["light", 390]] : [])]) {
        await page.emulateMedia({ colorScheme: theme });
        await page.setViewportSize({ width, height: 900 });
        await page.locator(`html[data-theme=${theme}]`).waitFor();
        await admin.quiet();
        bad.push(...[...(await admin.audit()), ...(await admin.raw())].map((text) => `${name}, ${theme}, ${width}: ${text}`));
        if (SHOTS) await page.screenshot({ path: `${SHOTS}/${name}-${theme}-${width}.png`, fullPage: !["jobs", "events", "form"].includes(name) });
      }
      await page.setViewportSize({ width: 1440, height: 900 });
      await page.keyboard.press("Escape");
    }
    assert.deepEqual(bad, []);
  },
  async "a random walk finds no crash"() {
    const seed = soak ? Date.now() >>> 0 : 36, v = await enter(await lab.link());
    await v.page.setViewportSize({ width: 1000, height: 500 }); // cheaper to draw
    assert.deepEqual(await v.page.evaluate(walk, { seed, clicks: soak ? 5000 : 150 }), [], `seed ${seed}`);
  },
  async "each role sees its pages, jobs and buttons"() {
    for (const [user, submits, drains] of [["ann", 1, 0], ["vic", 0, 0], ["oda", 1, 1]]) {
      const v = await enter(await lab.link(user));
      for (const name of pages.filter((p) => user !== "ann" || p !== "Anomalies")) {
        await v.open(name);
        if (user === "ann") assert.doesNotMatch(await v.page.locator("main").innerText(), /\bfit\b|speech|rack-seven|supplier/, `${name} shows another tenant`);
        if (name === "Jobs" && user === "ann") await v.see("In the whole cluster");
        if (name === "Cluster") await v.link("vision").waitFor();
        if (name === "Workers") assert.equal(await v.button("Drain").count(), drains);
      }
      await v.open("Jobs");
      await v.lists(lab, "", user);
      assert.equal(await v.button("Submit a job").count(), submits);
      await v.open("Overview");
      for (const text of ["sweep: 5 of 30", "wants-gpus can never run"]) await v.concern(text).waitFor();
      await v.link("See the causes").click();
      await v.see("CUDA out of memory");
      await v.context.close();
    }
  },
  async "a broken panel leaves the page standing"() {
    const v = await enter(await lab.link());
    v.excused = /^exception/;
    await v.page.route("**/v1/waiting", (r) => r.fulfill({ json: { waiting: [null] } }));
    await v.open("Jobs");
    await v.open("Overview");
    await v.see("This part cannot be shown");
    await v.concern("fit failed").waitFor();
    await v.see("New results");
    // The lab has no gossip, so the test supplies a round trip. The page's earlier address still works.
    await v.page.route("**/v1/members", (r) => r.fulfill({ json: { members: [{ name: "lab-9", role: "worker", state: "alive", rtt: "4.761604ms" }] } }));
    await v.page.goto(`${lab.origin}/ui/fabric`);
    await v.page.getByRole("cell", { name: "5 ms", exact: true }).waitFor();
    await v.page.getByRole("row", { name: /^vision .* 1$/ }).waitFor(); // the default weight
  },
  async "the form shows its errors, and submits arrays and schedules"() {
    admin.excused = /^400 POST/;
    await open("Jobs");
    await button("Submit a job").click();
    await field("Command").fill("echo 'a,b\n1,{}' > table.csv");
    await page.getByLabel("Run in a shell").check();
    await field("Name").fill("limited");
    await page.getByText("Files, labels, variables").click();
    await page.getByLabel("Files to keep").fill("*.csv");
    for (const [label, wrong, error] of [["Array", "1-x", "Invalid array"], ["Time limit", "soon", "soon"]]) {
      await field(label).fill(wrong);
      await button("Submit").click();
      await page.locator("dialog [role=alert]", { hasText: error }).click(); // fails if something covers it
      await field(label).fill("");
    }
    await field("Array").fill("1-10%2");
    await button("Submit").click();
    await see("An array of 10 jobs: 10 succeeded");
    await see("at most 2 at a time");
    await link("Member 7, succeeded").click();
    await button("table.csv").click();
    await page.getByRole("cell", { name: "7" }).waitFor();
    await page.keyboard.press("Escape");
    assert.equal(readFileSync(await admin.download(link("Download table.csv")), "utf8"), "a,b\n1,7\n");
    await open("Schedules");
    await button("Create a schedule").click();
    await field("Command").fill("true");
    await field("Name").fill("leap");
    await field("Schedule").fill("0 4 29 2 *");
    await button("Create the schedule").click();
    await button("Run now", page.getByRole("row", { name: /leap/ })).click();
    await page.getByRole("row", { name: /leap.*succeeded/s }).waitFor();
  },
  async "jobs are resumed, changed and canceled"() {
    await admin.job("saver");
    await link("Download checkpoint 1").waitFor();
    await button("Resume from checkpoint").click();
    await page.locator(".log").getByText("resumed at epoch 7").waitFor();
    await see(/Succeeded (now|.* ago)/);
    await open("Overview");
    await button("Change it", concern("wants-gpus")).click();
    await field("GPUs").fill("");
    await button("Submit").click();
    await see(/Succeeded (now|.* ago)/);
    await open("Jobs");
    await field("Filter jobs").fill("batch=b1 tenant:speech");
    await page.keyboard.press("Enter");
    await lists("search=batch%3Db1&tenant=speech");
    await page.getByRole("checkbox").first().check();
    await button("Select all that match").click();
    await button("Cancel", page.locator(".all")).click();
    await button("Cancel 120 jobs").click();
    await see("120 canceled");
  },
  async "a job that can never run is replaced only by one that can"() {
    await lab.run("submit", "--id", "picky", "--name", "picky", "--require", "disk=fast", "--require", "entropy.worker=nowhere", "--", "sh", "-c", "echo a; true");
    await until(async () => { await open("Overview"); assert.equal(await concern("picky").count(), 1); });
    await button("Change it", concern("picky")).click();
    assert.equal(await field("Worker must have").inputValue(), "disk=fast");
    await field("Worker").fill("");
    await button("Submit").click();
    await page.locator("dialog [role=alert]", { hasText: "could never run either" }).waitFor();
    assert.equal((await lab.api("/v1/jobs/picky")).state, "pending");
    await field("Worker must have").fill("");
    await button("Submit").click();
    await see(/Succeeded (now|.* ago)/);
    await see("sh -c 'echo a; true'");
    await lab.reaches("picky", "canceled");
  },
  async "an array has one state, and held jobs and members are found"() {
    await open("Jobs");
    await button("Succeeded").click();
    await page.locator('[data-id="sweep"] .state').getByText("failed").waitFor();
    await field("Filter jobs").fill("state:held grid");
    await page.keyboard.press("Enter");
    assert.equal((await lists("held=true&search=grid")).length, 5);
    await page.locator('[data-id="grid-0"] .state').getByText("held").waitFor();
    assert.equal((await lab.api("/v1/jobs?held=true&name=server")).jobs.length, 0);
    await field("Filter jobs").fill(`${(await lab.api("/v1/jobs/sweep")).number}.2`);
    await link("member 2 of sweep").waitFor();
    await field("Filter jobs").fill(`${(await lab.api("/v1/jobs/sweep")).number}_1`);
    await link("member 1 of sweep").waitFor();
  },
  async "a sweep shows its parameters and includes its retries"() {
    await lab.run("submit", "--id", "tuning", "--name", "tuning", "--param", "lr=0.10,1e-3", "--hold", "--require", "rack=none", "--", "true");
    await lab.run("cancel", "tuning");
    await lab.run("retry", "tuning");
    await open("Jobs");
    await field("Filter jobs").fill("tuning");
    await until(async () => assert.deepEqual(await admin.ids(), ["tuning"]));
    await page.locator('[data-id="tuning"]').getByText("2 pending").waitFor();
    await button("Members of tuning").click();
    await page.locator("tr.member", { hasText: "lr=0.10" }).getByText("pending").waitFor();
    await link("tuning").click();
    await button("Hold").click();
    await button("Release").click();
    await button("Cancel").click();
    await button("Cancel it").click();
    await see("2 canceled, counting retries");
    await page.goto(`${lab.origin}/ui/jobs/tuning.1`);
    await see(/using its latest run/);
    await page.getByRole("link", { name: /^retry of job/ }).click();
    await see(/It was retried as job \d+\.1 \(canceled\)/);
  },
  async "the best member of a sweep is two clicks from the list"() {
    await lab.run("submit", "--id", "tune", "--name", "tune", "--param", "n=2,10,1", "--priority", "100", "--wait", ...lab.as("ann"), "--", "echo", '{"val_loss": {n}, "<img src=x>": {n}, "constructor": 1}');
    const v = await enter(await lab.link("ann")), order = (...want) => until(async () => assert.deepEqual(await v.ids(".sweep [data-id]"), want.map((i) => `tune.${i}`)));
    await v.open("Jobs");
    await v.link("tune").click();
    await v.button("val_loss").click();
    await order(2, 0, 1);
    await v.page.getByRole("img", { name: "val_loss against n for 3 members" }).getByText("member 2: 1").waitFor();
    await v.button("<img src=x>").click();
    await order(1, 0, 2);
    assert.deepEqual([await v.page.locator("img").count(), await v.audit()], [0, []]);
    const { next } = await lab.api("/v1/jobs/tune/table?sort=val_loss&limit=2");
    await v.page.goto(`${lab.origin}/ui/jobs/tune?sort=val_loss&cursor=${next}`);
    await order(1);
    await v.job("grid-0");
    await v.button("Next page").click();
    await v.link("Member 100, held").waitFor();
  },
  async "a pool and a kind are one row each"() {
    const calls = (user, n) => lab.api("/v1/jobs", { jobs: Array.from({ length: n }, (_, i) => ({ id: `${user}-call-${i}`, hold: true, spec: { name: "call", command: ["true"], labels: { "entropy.pool": "p" } } })) }, user);
    await calls("ann", 30);
    await calls("bob", 2);
    await lab.run("cancel", "ann-call-7");
    for (const name of ["a", "b"]) await lab.api("/v1/actors/messages", { to: { kind: "cart", name }, body: 1, define: { command: ["true"], require: { rack: "none" } } }, "bob");
    await open("Jobs");
    await page.getByRole("row", { name: /actors alive .*cart ×2/ }).waitFor();
    assert.deepEqual((await admin.ids()).filter((id) => id.includes("-call-")).map((id) => id.slice(0, 3)), ["bob", "ann"]);
    const pool = page.getByRole("row", { name: /call ×30/ });
    await button("Canceled").click();
    await pool.getByText("1 canceled, 29 pending (29 held)").waitFor();
    await button("Members of call").click();
    await until(async () => assert.deepEqual(await admin.ids("tr.member[data-id]"), ["ann-call-7"]));
    await button("All").click();
    await link("call", pool).click();
    assert.equal((await lists("label=entropy.pool%3Dp&tenant=vision")).length, 30);
    await lab.run("cancel", "--label", "entropy.kind=cart", "--yes");
    await lab.run("cancel", "--name", "cart/", "--yes");
    await lab.run("submit", "--name", "raises", "--label", "entropy.pool=q", "--priority", "100", "--wait", "--artifact", "entropy-raised", "--", "touch", "entropy-raised");
    await lab.run("submit", "--name", "raises", "--label", "entropy.pool=q", "--priority", "100", "--wait", "--", "true");
    await open("Jobs");
    await page.getByRole("row", { name: /pool finished .*raises ×2.* 2 finished/ }).waitFor();
    await button("Members of raises").click();
    await see("the call raised an exception");
  },
  async "a named actor shows its runners' output, and is brought back"() {
    const command = ["printf", "till/a\\tits own line\\ntill/b\\tanother line\\n"];
    await lab.api("/v1/actors/messages", { to: { kind: "till", name: "a" }, body: 1, define: { command } });
    await open("Jobs");
    await link("till", page.getByRole("row", { name: /actors alive .*till/ })).click();
    await link("till/a").click();
    await page.getByRole("log").getByText(/^its own line/).waitFor();
    assert.doesNotMatch(await page.getByRole("log").innerText(), /another line/);
    await lab.run("cancel", "till/a");
    await button("Bring back").click();
    await link("runners").click();
    await link("till/").first().click();
    await link("runs the actors of kind till").waitFor();
    await lab.run("cancel", "till/a");
    await lab.run("cancel", "--name", "till/", "--yes");
  },
  async "a waiting job is edited"() {
    await lab.run("submit", "--id", "edited", "--gpus", "64", "--priority", "100", "--", "false");
    await page.goto(new URL("/ui/jobs/edited", page.url()).href);
    await button("Edit").click();
    await page.getByLabel("Command").fill("printenv WORD");
    await page.getByLabel("GPUs").fill("");
    await page.getByLabel("Variables to set").fill("WORD=fixed");
    await button("Save").click();
    await see("edited 1 job");
    const { spec } = await lab.api("/v1/jobs/edited");
    assert.deepEqual([spec.command, spec.env, spec.resources], [["printenv", "WORD"], { WORD: "fixed" }, undefined]);
  },
  async "actions are listed with their arguments"() {
    await open("Actions");
    await until(async () => assert.deepEqual(await admin.ids("tr[data-id]"), (await lab.api("/v1/actions")).actions.map((a) => a.id)));
    await button("greet").click();
    await see('{"name":"Ada"}');
    await page.locator(".ask").getByText("rack-seven").waitFor();
    await button("Approve").click();
    await see("No action awaits approval");
  },
  async "hostile names are text"() {
    const name = `=<img src=x onerror="document.title='owned'">`;
    await lab.run("submit", "--id", "hostile", "--name", name, "--max-attempts", "1", "--label", "team=<b>bold</b>", "--", "sh", "-c", "echo \"</pre><script>document.title='owned'</script>\"; exit 1");
    await open("Overview");
    await see(name);
    await admin.job("hostile");
    await page.locator(".log pre").getByText("</pre><script>").waitFor();
    await lab.reaches("hostile", "failed");
    assert.equal(await page.locator("img").count(), 0);
    await page.goBack();
    assert.match(readFileSync(await admin.download(page.getByText("Export CSV")), "utf8"), /,"'=<img/, "a spreadsheet would run the name");
  },
  async "no event is missed while the connection is cut"() {
    admin.excused = /^unreachable/;
    await open("Events");
    await page.locator(".stream li").first().waitFor();
    await page.mouse.move(0, 0); // the list pauses under the pointer
    lab.setCut(true);
    await see("No answer from the control plane");
    const id = await lab.run("submit", "--wait", "--", "true");
    lab.setCut(false);
    const { number } = await lab.api(`/v1/jobs/${id}`);
    for (const type of ["submitted", "succeeded"]) await page.locator(".stream li").filter({ has: page.getByRole("link", { name: `job ${number}`, exact: true }) }).filter({ hasText: `job.${type}` }).waitFor();
    const numbers = (await page.locator(".stream li button").allInnerTexts()).map((s) => Number(s.replaceAll(",", "")));
    numbers.forEach((n, i) => assert.equal(n, numbers[0] - i, `an event is missing after ${n}`));
    await page.locator(".banner", { hasText: "No answer" }).waitFor({ state: "detached" });
  },
  async "an open page survives a restart, with its counts, outages and dismissals"() {
    await open("Overview");
    await button("Dismiss", concern("fit failed")).click();
    await concern("fit failed").waitFor({ state: "detached" });
    const before = await until(async () => {
      const { jobs, rates } = await lab.api("/v1/status");
      assert.deepEqual([rates["1h"].succeeded, rates["1h"].failed], [jobs.succeeded, jobs.failed]);
      return rates["1h"];
    });
    admin.excused = /^(unreachable|503)/;
    await lab.restart();
    const after = (await lab.api("/v1/status")).rates["1h"];
    for (const what of ["submitted", "succeeded", "failed", "lost"]) assert.ok(after[what] >= before[what] && before[what] > 0, `${what}: ${before[what]} before the restart, ${after[what]} after`);
    await lab.run("submit", "--name", "after-restart", "--gpus", "9", "--", "true");
    await until(async () => { await open("Overview"); assert.equal(await concern("after-restart").count(), 1); });
    await see(`In the last hour, ${after.succeeded} succeeded and ${after.failed} failed.`);
    assert.equal(await concern("fit failed").count(), 0);
    await link("See the worker", concern("Worker lab-2 is lost")).click();
    await see("still away");
    await see(/since it joined/);
    await page.locator(".current").getByText("stranded").waitFor();
    await admin.quiet();
    assert.equal(await link("stranded").count(), 1, "it is also among the earlier jobs");
  },
  async "a worker's page shows its work, and drains and evacuates it"() {
    await lab.run("submit", "--name", "evacuee", "--", ...endless(lab));
    await open("Workers");
    await link("lab-1").click();
    await page.locator(".current").getByText("evacuee").waitFor();
    await see(/Of \d+ attempts in the last day, \d+ failed/);
    await button("Drain").click();
    await button("Drain it").click();
    await button("Resume").click();
    await button("Drain").waitFor();
    await button("Evacuate").click();
    await button("Evacuate it").click();
    await see(/^Evacuation: /);
    await lab.run("backup", "--data", `${lab.dir}/data`, "--to", `${lab.dir}/backups`);
    await until(async () => { await open("Jobs"); await open("Cluster"); assert.match(await page.locator("main").innerText(), /Last backup\s+.*verified/); });
  },
  async "an empty lab works over TLS, and a link signs in once"() {
    const ui = empty.spawn("ui"), address = await until(() => ui.said.match(/http\S+(?=\n)/)[0]), v = await enter(address);
    assert.equal(new URL(v.page.url()).hash, "", "the code stays in the address");
    await v.see("Nothing needs attention");
    for (const name of pages) await v.open(name);
    await v.open("Workers");
    await v.button("Add a worker").click();
    await v.button("Create a token").click();
    await v.see(`entropy worker --server ${empty.server} `);
    await v.see("works only on its own machine");
    assert.deepEqual(await v.page.evaluate(walk, { seed: 1, clicks: 40 }), []);
    const other = await browser.newPage();
    await other.goto(address);
    await other.getByText(/login link has already been used/i).waitFor();
  },
};

const only = new RegExp(process.argv[2] ?? "");
let failed = 0;
console.log(`the labs took ${process.uptime().toFixed(1)} s`);
for (const [name, journey] of Object.entries(journeys).filter(([n]) => only.test(n))) {
  const began = Date.now();
  try {
    await journey();
    assert.deepEqual(visitors.flatMap((v) => v.faults), [], "the page has faults");
    console.log(`ok   ${name} (${((Date.now() - began) / 1000).toFixed(1)} s)`);
  } catch (e) {
    const last = visitors.findLast((v) => !v.page.isClosed()).page;
    failed++;
    console.log(`FAIL ${name}: ${e.stack}\n  ${visitors.flatMap((v) => v.faults).join("\n  ")}\n  at ${last.url()}: ${(await last.locator("body").innerText().catch(() => "")).replace(/\s+/g, " ").slice(0, 1200)}`);
    lab.setCut(false);
    await page.setViewportSize({ width: 1440, height: 900 });
    await page.reload();
  }
  await Promise.all(visitors.splice(1).map((v) => v.context.close()));
  admin.faults.length = 0;
  if (!admin.excused?.test("unreachable")) admin.excused = undefined; // requests of an outage may fail late
}
await browser.close();
process.exit(failed ? 1 : 0);
