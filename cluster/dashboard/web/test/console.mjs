// What people do most in the console, in a real browser. The Go test beside it starts
// the fabric, and tells by its environment where: LINK signs in, ENTROPY is the program,
// and WIRE cuts and mends the browser's connection.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { chromium } from "playwright-core";

const { LINK, ENTROPY, WIRE, CHROMIUM, PATIENCE = "20000" } = process.env;
const base = new URL(LINK).origin;
const run = (...args) => execFileSync(ENTROPY, args, { encoding: "utf8", timeout: 3 * Number(PATIENCE) }).trim();
const wire = (what) => fetch(`${WIRE}/${what}`, { method: "POST" });

const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--no-sandbox"] });
const context = await browser.newContext({ viewport: { width: 1440, height: 900 }, reducedMotion: "reduce", acceptDownloads: true });
context.setDefaultTimeout(Number(PATIENCE));
const page = await context.newPage();
const faults = [];
page.on("pageerror", (e) => faults.push(e.stack));
page.on("console", (m) => m.type() === "error" && /Content Security Policy|Refused/.test(m.text()) && faults.push(m.text()));
page.on("dialog", (d) => d.accept("7"));

const button = (name, at = page) => at.getByRole("button", { name, exact: true });
const see = (text) => page.getByText(text).first().waitFor();
const go = async (path) => { await page.goto(base + path); await page.locator("h1").waitFor(); };

const checks = {
  async "signs in by the link, once"() {
    await page.goto(LINK);
    await see("Nothing needs you");
    assert.equal(new URL(page.url()).hash, "", "the code stays in the address");
    const other = await (await browser.newContext()).newPage();
    await other.goto(LINK);
    await other.getByText("This login link has already been used").or(other.getByText("this login link has already been used")).waitFor();
  },
  async "submits a job and follows its output"() {
    await page.keyboard.press("g");
    await page.keyboard.press("j");
    await page.waitForURL("**/ui/jobs");
    await button("Submit a job").click();
    await page.getByLabel("Command", { exact: true }).fill("echo begun; echo 'a,b\n1,2' > table.csv; echo ended");
    await page.getByLabel("a shell reads it").check();
    await page.getByLabel("Name", { exact: true }).fill("first");
    await page.getByText("Files, labels, variables").click();
    await page.getByLabel("Files to keep").fill("*.csv");
    await button("Submit").click();
    await page.waitForURL("**/ui/jobs/*");
    await page.getByText(/Succeeded .* ago|Succeeded now/).waitFor();
    await page.locator(".log pre").getByText("ended").waitFor();
  },
  async "looks at a result and downloads it"() {
    await button("table.csv").click();
    await page.getByRole("cell", { name: "2" }).waitFor();
    const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Download table.csv" }).click()]);
    assert.equal(readFileSync(await download.path(), "utf8"), "a,b\n1,2\n");
  },
  async "finds a job by any word, and keeps the view in the address"() {
    await page.keyboard.press("/");
    await page.getByRole("combobox").fill("table.csv");
    await page.getByRole("option", { name: /first/ }).first().waitFor();
    await page.keyboard.press("Escape");
    await go("/ui/jobs?state=succeeded&search=table.csv");
    await page.getByRole("row", { name: /first/ }).waitFor();
    await page.reload();
    await page.getByRole("row", { name: /first/ }).waitFor();
    assert.equal(await page.getByRole("searchbox").inputValue(), "table.csv");
  },
  async "sees what failed, reads why, and runs it again"() {
    run("submit", "--name", "ingest", "--max-attempts", "1", "--", "sh", "-c", "echo no such table >&2; exit 3");
    await go("/");
    await see("ingest failed");
    await page.getByRole("link", { name: "Read the log" }).click();
    await page.locator(".log pre").getByText("no such table").waitFor();
    await page.getByLabel("Search the whole log").fill("SUCH");
    await page.keyboard.press("Enter");
    await page.locator(".log li").getByText("no such table").waitFor();
    const before = page.url();
    await button("Run again").click();
    await page.waitForURL((u) => u.href !== before);
    await see("run again from another");
  },
  async "cancels a job after a question"() {
    const id = run("submit", "--name", "long", "--", "sleep", "3600");
    await go(`/ui/jobs/${id}`);
    await see("Runs on");
    await button("Cancel").click();
    await button("Keep it").click();
    await button("Cancel").click();
    await button("Cancel it").click();
    await page.getByText(/Canceled .*ago|Canceled now/).waitFor();
  },
  async "cancels many, and is told the price first"() {
    run("submit", "--name", "many", "--array", "0-29", "--", "sleep", "3600");
    await go("/ui/jobs?name=many&state=pending,running");
    await page.getByRole("row", { name: /many/ }).nth(20).waitFor();
    await page.getByLabel("Choose many").first().check();
    await button("Choose all that match").click();
    await page.locator(".all").getByRole("button", { name: "Cancel", exact: true }).click();
    await see("Cancel 30 jobs?");
    await button("Cancel 30 jobs").click();
    await see("30 canceled");
  },
  async "is told why a job can never run, and changes it"() {
    run("submit", "--name", "wants-gpus", "--gpus", "4", "--", "true");
    await go("/");
    await see("wants-gpus can never run");
    await page.getByRole("listitem").filter({ hasText: "wants-gpus" }).getByRole("button", { name: "Change it" }).click();
    await page.getByLabel("GPUs", { exact: true }).fill("");
    await button("Submit").click();
    await page.getByText(/Succeeded .* ago|Succeeded now/).waitFor();
  },
  async "drains a worker and brings it back"() {
    await go("/ui/workers");
    await button("Drain").click();
    await button("Drain it").click();
    await button("Resume").click();
    await button("Drain").waitFor();
  },
  async "makes a schedule, runs it now, and pauses it"() {
    await go("/ui/schedules");
    await button("Create a schedule").click();
    await page.getByLabel("Command", { exact: true }).fill("true");
    await page.getByLabel("Name", { exact: true }).fill("nightly");
    await page.getByLabel("Again and again").fill("0 3 * * *");
    await button("Create the schedule").click();
    await page.getByRole("row", { name: /nightly/ }).getByRole("button", { name: "Run now" }).click();
    await page.getByRole("row", { name: /nightly.*succeeded/s }).waitFor();
    await button("Pause").click();
    await see("paused");
  },
  async "approves an action"() {
    const other = `${process.env.ENTROPY_TOKEN_FILE}.other`; // who asks may not approve
    writeFileSync(other, run("token", "create", "--role", "admin"));
    run("actions", "request", "drain_worker", "--entity", "worker:lab-1", "--approval", "--token-file", other);
    await go("/ui/actions");
    await see("One request waits for a yes or no");
    await button("Approve").click();
    await see("No request waits for you");
    await page.getByRole("row", { name: /succeeded.*drain_worker/s }).waitFor();
    run("worker", "resume", "lab-1");
  },
  async "misses no event while the connection is cut"() {
    await go("/ui/events");
    await page.locator(".stream li").first().waitFor();
    await wire("cut");
    await see("The control plane does not answer since");
    const ids = ["a", "b", "c"].map(() => run("submit", "--wait", "--", "true"));
    await wire("mend");
    await page.getByText(/not connected for .*fetched after it/).waitFor();
    for (const id of ids) for (const type of ["submitted", "succeeded"]) await page.locator(".stream li").filter({ hasText: id }).filter({ hasText: `job.${type}` }).waitFor();
    const seqs = await page.locator(".stream li button").allInnerTexts(), numbers = seqs.map((s) => Number(s.replaceAll(",", "")));
    for (let i = 1; i < numbers.length; i++) assert.equal(numbers[i], numbers[i - 1] - 1, `an event is missing after ${numbers[i]}`);
  },
  async "shows hostile names as text"() {
    const name = `<img src=x onerror="document.title='owned'">`;
    run("submit", "--name", name, "--max-attempts", "1", "--label", "team=<b>bold</b>", "--", "sh", "-c", "echo \"</pre><script>document.title='owned'</script>\"; exit 1");
    for (const path of ["/ui/jobs", "/"]) {
      await go(path);
      await see(name);
    }
    await go("/ui/jobs");
    await page.getByRole("link", { name }).first().click();
    await page.locator(".log pre").getByText("</pre><script>").waitFor();
    assert.equal(await page.locator("img").count(), 0);
    assert.notEqual(await page.title(), "owned");
    run("submit", "--name", "=cmd(1)", "--", "true");
    await go("/ui/jobs");
    await see("=cmd(1)");
    const [table] = await Promise.all([page.waitForEvent("download"), button("CSV").click()]);
    assert.match(readFileSync(await table.path(), "utf8"), /"'=cmd\(1\)"/, "a table's program would run the name");
  },
  async "counts what the metrics count"() {
    await go("/ui/fabric");
    const metrics = await page.evaluate(async () => (await fetch("/metrics")).text()), status = await page.evaluate(async () => (await fetch("/v1/status")).json());
    for (const [state, n] of Object.entries(status.jobs)) assert.equal(Number(metrics.match(new RegExp(`^entropy_jobs\\{state="${state}"\\} (\\S+)`, "m"))?.[1] ?? 0), n, `jobs ${state}`);
    await go("/");
    const open = ["scheduled", "pending", "assigned", "running", "lost", "retrying"].reduce((n, s) => n + status.jobs[s], 0);
    assert.equal(await page.locator(".rail nav a", { hasText: "Jobs" }).locator("span").innerText(), open ? String(open) : "");
  },
  async "is usable by everybody, light and dark, wide and narrow"() {
    const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8"), bad = [];
    const job = run("submit", "--name", "last", "--", "echo", "hello");
    for (const [theme, width] of [["light", 1440], ["dark", 1440], ["light", 390]]) {
      await page.setViewportSize({ width, height: 900 });
      for (const path of ["/", "/ui/jobs", `/ui/jobs/${job}`, "/ui/workers", "/ui/surprise", "/ui/actions", "/ui/schedules", "/ui/events", "/ui/fabric"]) {
        await go(`${path}?theme=${theme}`);
        await page.locator(".wait").waitFor({ state: "detached" });
        // the page's policy lets no foreign script in: it is run by the browser itself
        await page.evaluate(axe);
        const { violations } = await page.evaluate(() => window.axe.run(document, { runOnly: ["wcag2a", "wcag2aa", "wcag21aa", "wcag22aa"] }));
        for (const v of violations) if (["serious", "critical"].includes(v.impact)) bad.push(`${path} ${theme} ${width}: ${v.help}: ${v.nodes.slice(0, 3).map((n) => `${n.html.slice(0, 160)} ${n.any[0]?.message ?? ""}`).join(" | ")}`);
        const over = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
        if (over > 0) bad.push(`${path} ${width}: ${over} px do not fit`);
      }
    }
    await page.setViewportSize({ width: 1440, height: 900 });
    assert.deepEqual(bad, []);
  },
};

const only = process.argv[2];
let failed = 0;
for (const [name, check] of Object.entries(checks)) {
  if (only && !name.includes(only) && !name.startsWith("signs in")) continue;
  try {
    await check();
    assert.deepEqual(faults.splice(0), [], "the page has faults");
    console.log(`ok   ${name}`);
  } catch (e) {
    failed++;
    console.log(`FAIL ${name}: ${e.message}\n  at ${page.url()}: ${(await page.locator("body").innerText().catch(() => "")).replace(/\s+/g, " ").slice(0, 600)}`);
    if (process.env.SHOT) await page.screenshot({ path: `${process.env.SHOT}/${failed}.png` });
    await wire("mend");
    faults.length = 0;
  }
}
await browser.close();
process.exit(failed ? 1 : 0);
