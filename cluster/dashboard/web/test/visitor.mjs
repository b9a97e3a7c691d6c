// A person at the console. Every exception of the page and every failed request is a fault.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { chromium } from "playwright-core";
import { patience, until } from "./lab.mjs";

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

// A principal, an unrounded Go duration, an RFC 3339 time, a journal position, or the internal name of the cluster.
const rawValue = /\b(admin|person):\w+|\d\.\d{4,}[µm]?s\b|\d{4}-\d\d-\d\dT\d\d|event \d+:\d|\bFabric\b/g;

/** countRequests runs in the page. It defines quiet(), which waits until the page has drawn the answers to all its requests. */
function countRequests() {
  const send = window.fetch, turn = () => new Promise((r) => requestAnimationFrame(() => setTimeout(r)));
  let busy = 0;
  window.fetch = async (path, init) => {
    if (/[?&]wait=/.test(path)) return send(path, init);
    busy++;
    try {
      const answer = await send(path, init);
      await answer.clone().arrayBuffer();
      return answer;
    } finally {
      busy--;
    }
  };
  window.quiet = async () => {
    for (let calm = 0; calm < 2; calm = busy ? 0 : calm + 1) await turn();
  };
}

export const launch = () => chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-sandbox", "--disable-gpu", "--disable-background-networking", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"] });

export async function visit(browser, link) {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 }, reducedMotion: "reduce", acceptDownloads: true });
  context.setDefaultTimeout(patience);
  await context.addInitScript(countRequests);
  const page = await context.newPage();
  const v = {
    page, context, faults: [], requests: [],
    excused: undefined, // matches the faults that a journey provokes
    button: (name, at = page) => at.getByRole("button", { name, exact: true }),
    link: (name, at = page) => at.getByRole("link", { name, exact: true }).first(),
    see: (text) => page.getByText(text).filter({ visible: true }).first().waitFor(),
    concern: (text) => page.locator(".needs li").filter({ hasText: text }),
    ids: (rows = ".list [data-id]") => page.locator(rows).evaluateAll((all) => all.map((r) => r.dataset.id)),
    async quiet() {
      await page.evaluate(() => window.quiet());
      await page.locator(".wait").first().waitFor({ state: "detached" });
    },
    /** open clicks a page in the rail. */
    async open(name) {
      await page.locator(".rail nav a", { hasText: name }).click();
      await v.quiet();
      if (name === "Overview" && (await page.getByRole("button", { name: /^Show all/ }).count())) await page.getByRole("button", { name: /^Show all/ }).click();
    },
    /** job finds a job in the list and opens it. */
    async job(id) {
      await v.open("Jobs");
      await page.getByLabel("Filter jobs").fill(id);
      await page.waitForURL((u) => u.searchParams.get("search") === id);
      await page.locator(`[data-id="${id}"] a`).first().click();
      await page.waitForURL(`**/ui/jobs/${id}`);
      await v.quiet();
    },
    async download(control) {
      const [file] = await Promise.all([page.waitForEvent("download"), control.click()]);
      return file.path();
    },
    /** lists waits until the job list is the API's answer to a query, and returns its jobs. */
    lists: (lab, query, user) => until(async () => {
      const { jobs } = await lab.api(`/v1/jobs?collapse=true&group=true&${query}`, undefined, user);
      assert.deepEqual(await v.ids(), jobs.map((j) => j.id), `the list differs from /v1/jobs?${query}`);
      return jobs;
    }),
    /** raw returns the values on the page that are still in the API's notation. */
    raw: async () => (await page.locator("body").innerText()).match(rawValue) ?? [],
    /** audit returns what axe finds serious, and what does not fit the width. */
    async audit() {
      if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe); // the page's policy admits no script tag
      // Which control happens to lie under the phone's fixed bar says nothing about the page.
      await page.locator(".bottom").evaluate((bar) => (bar.style.position = "static"));
      const { violations } = await page.evaluate(() => window.axe.run(document, { runOnly: ["wcag2a", "wcag2aa", "wcag21aa", "wcag22aa"], resultTypes: ["violations"], exclude: [".stream li:nth-child(n+40)", ".jobs tr:nth-child(n+40)", ".cards li:nth-child(n+40)"] }));
      await page.locator(".bottom").evaluate((bar) => (bar.style.position = ""));
      const over = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
      return [...violations.filter((x) => ["serious", "critical"].includes(x.impact)).map((x) => `${x.help}: ${x.nodes.slice(0, 3).map((n) => `${n.html.slice(0, 160)} ${n.any[0]?.message ?? ""}`).join(" | ")}`), ...(over > 0 ? [`${over} px do not fit`] : [])];
    },
  };
  const fault = (text) => v.excused?.test(text) || v.faults.push(text);
  page.on("pageerror", (e) => fault(`exception at ${page.url()}: ${e.stack}`));
  page.on("console", (m) => m.type() === "error" && /Content Security Policy|Refused/.test(m.text()) && fault(m.text()));
  page.on("request", (r) => v.requests.push(r.url()));
  page.on("response", (r) => r.status() >= 400 && fault(`${r.status()} ${r.request().method()} ${r.url()}`));
  page.on("requestfailed", (r) => r.failure().errorText !== "net::ERR_ABORTED" && fault(`unreachable ${r.url()}: ${r.failure().errorText}`));
  page.on("dialog", (d) => d.dismiss());
  await page.goto(link);
  await page.locator(".rail").waitFor();
  await v.quiet();
  return v;
}

/** walk runs in the page: it clicks on random controls that change nothing, and returns the trail if the page breaks. */
export async function walk({ seed, clicks }) {
  const random = (n) => (seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0, Math.floor((seed / 2 ** 32) * n)), trail = [];
  const forms = /^(Submit a job|Run again with changes|Submit a copy|Create a schedule|Request an action|Add a worker|Change it|Evacuate)$/;
  const harmless = (e) => e.checkVisibility() && !e.disabled && !e.matches("[download], .danger, .skip") && e.textContent !== "Download" && (!e.matches(".change") || forms.test(e.textContent));
  while (trail.length < clicks) {
    // Each kind of control is equally likely, or the hundred rows of a list would get every click.
    const area = [...document.querySelectorAll("dialog[open]")].at(-1) ?? document.querySelector(random(8) ? "main" : ".rail");
    const kinds = [...Map.groupBy([...area.querySelectorAll("a[href], button, summary, input[type=checkbox], [role=option]")].filter(harmless), (e) => `${e.tagName} ${e.getAttribute("class")} ${e.parentElement.getAttribute("class")}`).values()];
    const kind = kinds[random(kinds.length)], control = kind?.[random(kind.length)];
    if (!control) return [...trail.slice(-5), "nothing to click"];
    trail.push(`${location.pathname}${location.search}: ${control.textContent.slice(0, 40)}`);
    control.dispatchEvent(new MouseEvent("click", { bubbles: true, cancelable: true }));
    await window.quiet();
    if (document.querySelector(".fault") || !document.querySelector("h1")) return trail.slice(-5);
  }
  return [];
}
