// A user submits, finds and changes jobs in a real browser. The environment is that of console.mjs.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import Papa from "papaparse";
import { Lab, until } from "./lab.mjs";
import { launch, visit } from "./visitor.mjs";

const lab = new Lab("jobs");
process.on("exit", () => lab.stop());
process.on("SIGTERM", () => process.exit(1));

const [browser] = await Promise.all([launch(), lab.start().then(() => lab.wire())]);
await lab.addUser("ann", "--role", "user");
const ann = await visit(browser, await lab.link("ann")), { page, button, link, see } = ann;
const field = (name) => page.getByRole("dialog").getByLabel(name, { exact: true }), refusal = (text) => page.locator("dialog [role=alert]", { hasText: text }).waitFor();
const api = (path, body) => lab.api(path, body, "ann"), runs = async (query) => (await api(`/v1/jobs?original=true&${query}`)).jobs;
const goto = (path) => page.goto(`${lab.origin}/ui/${path}`).then(() => page.locator(".rail").waitFor()).then(ann.quiet);
const shows = (ids, rows) => until(async () => assert.deepEqual((await ann.ids(rows)).sort(), ids.toSorted()));
const ends = (id) => until(async () => assert.ok((await api(`/v1/jobs/${id}`)).finished_at));

/** submit submits a shell script that is not tried again. Its name is its ID. */
const submit = (id, script, { array, hold, ...spec } = {}) => api("/v1/jobs", { id, array, hold, spec: { name: id, command: ["sh", "-c", script], retry: { max_attempts: 1 }, ...spec } });

async function filter(text) {
  await goto("jobs");
  await page.getByLabel("Filter jobs").fill(text);
  await page.keyboard.press("Enter");
}

async function form(command, name) {
  await goto("jobs");
  await button("Submit a job").click();
  await field("Command").fill(command);
  await field("Name").fill(name);
}

/** losing presses a button. The control plane carries out the request to a path, but the page gets no answer. */
async function losing(path, control) {
  await page.evaluate((end) => {
    const send = window.fetch;
    window.fetch = async (to, init) => {
      const answer = await send(to, init);
      if (init.method !== "POST" || !to.endsWith(end) || init.body.includes("dry_run")) return answer;
      window.fetch = send;
      throw new TypeError("Failed to fetch");
    };
  }, path);
  await control.click();
  await see(/control plane does not answer/i);
}

async function exported() {
  return Papa.parse(readFileSync(await ann.download(link("Export CSV")), "utf8"), { header: true, skipEmptyLines: true }).data.map((row) => row.id).sort();
}

const journeys = {
  async "after a retry, the list, its counts, the export and a bulk action agree"() {
    const script = '[ {} -le "${GOOD:-0}" ]';
    await Promise.all([submit("mended", script, { array: { first: 0, last: 2 } }), submit("partly", script, { array: { first: 0, last: 4 } }), submit("alone", "false")]);
    await Promise.all(["mended", "partly", "alone"].map(ends));
    for (const id of ["mended", "partly"]) await api("/v1/bulk", { verb: "retry", ids: [id], changes: { env: { GOOD: "2" } } });
    await Promise.all(["mended", "partly"].map(ends));
    const failures = (await api("/v1/jobs?array=partly&state=failed")).jobs.map((j) => j.id).sort();
    assert.equal(failures.length, 2);

    const numberOf = async (id) => (await api(`/v1/jobs/${id}`)).number;
    for (const search of [await numberOf("partly"), await numberOf(failures[0].split(".")[0])]) {
      await goto(`jobs?state=failed&search=${search}`);
      await shows(["partly"]);
      await button("Members of partly").click();
      await shows(failures, "tr.member[data-id]");
      assert.deepEqual(await exported(), failures);
    }
    await goto("jobs?state=failed&search=partly.1"); // this member was repaired, though others were not
    await shows([]);
    assert.deepEqual(await exported(), []);

    await ann.open("Jobs");
    await button("Failed").click();
    await shows(["partly", "alone"]);
    await see("6 succeeded, 3 failed.");
    await see("3 succeeded, 2 failed");
    assert.deepEqual(await exported(), [...failures, "alone"].sort());
    const before = new Set((await runs("")).map((j) => j.id));
    await page.getByLabel("Select alone").check();
    await button("Select all that match").click();
    await button("Retry").click();
    await button("Retry 3 jobs").click();
    await see("3 retried");
    assert.deepEqual((await runs("")).filter((j) => !before.has(j.id)).map((j) => j.retry_of).sort(), [...failures, "alone"].sort());
  },
  async "unticking rows after selecting all spares only those"() {
    const held = { hold: true, labels: { batch: "b" } };
    await Promise.all([...["a", "b", "c"].map((x) => submit(`held-${x}`, "true", held)), ...["d", "e"].map((x) => submit(`held-${x}`, "true", { ...held, array: { first: 0, last: 1 } }))]);
    await goto("jobs?label=batch%3Db");
    await page.getByLabel("Select held-a").check();
    await button("Select all that match").click();
    for (const x of ["b", "d"]) await page.getByLabel(`Select held-${x}`).uncheck();
    await see("All matching jobs are selected, except 2 rows.");
    assert.equal(await page.getByRole("checkbox", { checked: true }).count(), 3);
    await button("Cancel").click();
    await button("Cancel 4 jobs").click();
    await see("4 canceled");
    assert.deepEqual((await runs("label=batch%3Db&held=true")).map((j) => j.id).sort(), ["held-b", "held-d.0", "held-d.1"]);
  },
  async "a bulk action changes only the jobs that it has counted"() {
    const labels = { batch: "c" };
    await submit("part", "true", { hold: true, labels, array: { first: 0, last: 3 } });
    await api("/v1/jobs/part.0/cancel", {});
    await goto("jobs?label=batch%3Dc&search=part.1");
    await page.getByLabel("Select part").check(); // the row stands for the members that the filter selects
    await button("Cancel").click();
    await button("Cancel 1 job").click();
    await see("1 canceled");
    await goto("jobs?label=batch%3Dc&state=waiting");
    await page.getByLabel("Select part").check();
    await button("Select all that match").click();
    await button("Cancel").click();
    await button("Cancel 2 jobs").waitFor();
    await submit("latecomer", "true", { hold: true, labels });
    await button("Cancel 2 jobs").click();
    await see("2 canceled");
    assert.deepEqual((await runs("label=batch%3Dc&held=true")).map((j) => j.id), ["latecomer"]);
  },
  async "ticked rows are retried together, so that a dependent follows its array"() {
    const labels = { batch: "d" }, script = 'test "$ENTROPY_JOB_ID" != first.1';
    await submit("first", script, { labels, array: { first: 0, last: 1 } });
    await submit("then", "true", { labels, after: [{ job: "first" }] });
    await ends("then");
    await goto("jobs?label=batch%3Dd&state=failed");
    for (const name of ["first", "then"]) await page.getByLabel(`Select ${name}`).check();
    await button("Retry").click();
    await button("Retry 2 jobs").click();
    await see("2 retried");
    const { id } = (await runs("name=then")).find((j) => j.retry_of);
    await ends(id);
    assert.equal((await api(`/v1/jobs/${id}`)).state, "succeeded");
    await goto("jobs?label=batch%3Dd&state=failed");
    await page.getByLabel("Select then").check();
    await button("Retry").click();
    await see("None of these jobs can be retried.");
  },
  async "the form keeps its input, sends files of any type, and refuses what the CLI refuses"() {
    ann.excused = /^400 POST/;
    const types = { "data.csv": "text/csv", "a.json": "application/json", "b.png": "image/png", "c.py": "text/x-python", "d.bin": "" };
    await form(`cat ${Object.keys(types).join(" ")}`, "inputs");
    await page.mouse.click(5, 5);
    for (const summary of ["Where it runs", "Files, labels, variables"]) await page.getByText(summary).click();
    await field("Input files").setInputFiles(Object.entries(types).map(([name, mimeType]) => ({ name, mimeType, buffer: Buffer.from(`${name};`) })));
    const wrong = [["Memory", "--mem", "8", "mem is only 8 bytes; add a unit"], ["Time limit", "--run-timeout", "8", "8"], ["CPUs", "--cpus", "1.2.3", "1.2.3"]];
    const refuses = async (save, cases) => {
      for (const [label, flag, text, error] of cases) {
        await field(label).fill(text);
        await button(save).click();
        await refusal(error);
        await assert.rejects(lab.run("submit", ...lab.as("ann"), flag, text, "--", "true"), (e) => e.stderr.includes(error));
        await field(label).fill("");
      }
    };
    await refuses("Submit", [...wrong, ["Memory of each GPU", "--gpu-mem", "40", "gpu_mem is only 40 bytes"]]);
    await field("CPUs").fill(".5");
    await button("Submit").click();
    await page.locator(".log").getByText("data.csv;a.json;b.png;c.py;d.bin;").waitFor();
    await goto("jobs/held-b");
    await button("Edit").click();
    await refuses("Save", wrong);
    await field("Memory").fill("64Mi");
    await button("Save").click();
    await see("edited 1 job");
  },
  async "a change happens once, after a lost answer or a double click"() {
    await form("false", "once");
    await field("Attempts").fill("1");
    await losing("/v1/jobs", button("Submit"));
    await button("Submit").dblclick();
    const failed = () => see(/^\s*Failed (now|.* ago)/), counts = async (n) => assert.equal((await runs("name=once")).length, n);
    await failed();
    await counts(1);
    await losing("/retry", button("Run again"));
    await button("Run again").dblclick();
    await see(/^retry of job/);
    await failed();
    await counts(2);
    await button("Run again with changes").click();
    await button("Submit").dblclick();
    await page.getByText(/^retry of job/).waitFor({ state: "detached" });
    await failed();
    await counts(3);
    await goto("jobs?name=once");
    await page.getByRole("checkbox").first().check();
    await losing("/v1/bulk", button("Retry"));
    await button("Retry").dblclick();
    await see("Jobs that have been retried are left out.");
    await counts(4);
  },
  async "a signal is sent once"() {
    await submit("listens", "trap 'echo signaled' USR1; trap 'exit 0' USR2; echo ready; while :; do sleep 86400 & wait; done");
    await goto("jobs/listens");
    await page.locator(".log").getByText("ready").waitFor();
    await page.evaluate(() => void (window.prompt = () => "USR1"));
    await losing("/signal", button("Signal"));
    await page.locator(".log").getByText("signaled").waitFor();
    await button("Signal").click();
    await see("signal sent");
    await page.evaluate(() => void (window.prompt = () => "USR2"));
    await button("Signal").click();
    await ends("listens");
    assert.equal((await lab.run("logs", "listens")).match(/signaled/g).length, 1);
  },
  async "a replacement that can never run spares the original, however often it is sent"() {
    await submit("picky", "true", { require: { disk: "fast" } });
    await until(async () => { await ann.open("Overview"); assert.equal(await ann.concern("picky").count(), 1); });
    await button("Change it", ann.concern("picky")).click();
    await losing("/cancel", button("Submit"));
    await button("Submit").click();
    await refusal("could never run either");
    assert.deepEqual((await runs("name=picky")).map((j) => j.state), ["canceled", "pending"]);
  },
  async "a schedule leads to its runs and its failures"() {
    await goto("schedules");
    for (const name of ["nightly", "weekly"]) await lab.run("schedule", "create", name, "--cron", "0 4 29 2 *", "--max-attempts", "1", ...lab.as("ann"), "--", "sh", "-c", "exit 3");
    await ann.open("Schedules");
    const row = page.getByRole("row", { name: /nightly/ }), fired = async () => (await runs("label=schedule%3Dnightly")).map((j) => j.id);
    await losing("/fire", button("Run now", row));
    await button("Run now", row).click();
    await see("submitted");
    await button("Run now", row).dblclick();
    await button("Run now", page.getByRole("row", { name: /weekly/ })).click();
    await link("Its last run failed").waitFor();
    await row.getByText("exited with code 3").waitFor();
    await link("2 of the last 2 failed").waitFor();
    assert.deepEqual(await ann.audit(), []);
    for (const name of ["2 of the last 2 failed", "2 runs of nightly", "nightly"]) {
      await ann.open("Schedules");
      await link(name).click();
      await shows(await fired());
    }
    assert.equal((await fired()).length, 2);
    await ann.open("Overview");
    await ann.concern("schedule weekly failed").waitFor();
    await link("List them", ann.concern("schedule nightly failed 2 times")).click();
    await shows(await fired());
  },
  async "a sweep puts the best member first, and labels it only if the name tells which that is"() {
    const lowest = ["cross_entropy", "time_per_step", "valLoss", "ms_per_token", "brier_score"], highest = ["val_acc", "samples_per_second", "neg_log_loss", "f1"], unknown = ["width", "acc_std", "davies_bouldin_score", "survival_time", "error_reduction", "loss_scale", "error_free_rate"];
    await submit("scores", `echo ${[...lowest, ...highest, ...unknown].map((name) => `${name}=1{}`).join(" ")}`, { array: { first: 0, last: 2 } });
    await ends("scores");
    await goto("jobs/scores");
    const sort = async (name, first, labels) => {
      await page.locator(".sweep th").getByText(name, { exact: true }).click();
      await ann.quiet();
      await until(async () => assert.deepEqual([(await ann.ids(".sweep [data-id]"))[0], await page.locator(".scatter .label").allTextContents()], [`scores.${first}`, labels], name));
    };
    for (const name of lowest) await sort(name, 0, ["member 0: 10"]);
    for (const name of highest) await sort(name, 2, ["member 2: 12"]);
    await sort("f1", 0, []); // reversed, so the worst is first
    for (const name of unknown) await sort(name, 2, []);
  },
  async "a table keeps its quoted line breaks, and deleted results are not offered"() {
    await submit("tables", `printf 'id;note\\r\\n1;"two\\nlines; ""quoted"""\\r\\n2;plain\\r\\n' > t.csv`, { array: { first: 0, last: 1 }, artifacts: ["t.csv"] });
    await ends("tables");
    await goto("jobs/tables.0");
    await button("t.csv").click();
    await until(async () => assert.deepEqual(await page.locator(".preview tr").evaluateAll((rows) => rows.map((r) => [...r.cells].map((c) => c.innerText))),
      [["id", "note"], ["1", 'two\nlines; "quoted"'], ["2", "plain"]]));
    await lab.run("files", "rm", "tables.0", "--yes", ...lab.as("ann"));
    await goto("jobs/tables");
    await see("except those whose files were deleted");
    await link("Download all results").waitFor();
    await lab.run("files", "rm", "tables", "--yes", ...lab.as("ann"));
    await see(/^Its files were deleted/);
    assert.equal(await page.getByText("Download all results").count(), 0);
  },
  async "a job is found by its number, its quoted name or its state"() {
    await submit("wanted", "false", { name: "my model" });
    await ends("wanted");
    const { number } = await api("/v1/jobs/wanted"), decoy = `x${number}x`;
    await submit(decoy, "true", { hold: true, name: "my model 2" });
    for (const [text, ids] of [[`${number}`, ["wanted"]], [`#${number}`, ["wanted"]], ['name:"my model"', ["wanted"]], ["state:Failed model", ["wanted"]], ['"my model" State:Held', [decoy]]]) {
      await filter(text);
      await ann.quiet();
      await shows(ids);
    }
    await filter(`"${number}"`);
    await page.locator(`[data-id="${decoy}"]`).waitFor();
    await goto("schedules");
    await page.keyboard.press("/");
    await page.getByRole("combobox").fill(`${number}`);
    await page.getByRole("option", { name: `my model job ${number}, failed`, selected: true }).waitFor();
    await page.keyboard.press("Enter");
    await page.waitForURL("**/ui/jobs/wanted");
  },
};

for (const [name, journey] of Object.entries(journeys)) {
  const began = Date.now();
  try {
    ann.excused = undefined;
    await journey();
    assert.deepEqual(ann.faults, [], "the page has faults");
  } catch (e) {
    console.log(`FAIL ${name}: ${e.stack}\n  at ${page.url()}: ${(await page.locator("body").innerText()).replace(/\s+/g, " ").slice(0, 1200)}`);
    process.exit(1);
  }
  console.log(`ok   ${name} (${((Date.now() - began) / 1000).toFixed(1)} s)`);
}
await browser.close();
process.exit(0);
