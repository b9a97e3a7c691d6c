// What surrounds every page: the rail, the connection, the list of things to go to or
// do, and the keys.
import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { JobPage, ScheduleList, Status, WorkerList } from "./api.gen";
import { address, change, may, who } from "./api";
import { cancel, ended, isNumber, stateOf, title, useNumbered } from "./jobfacts";
import { tryNow, useData, usePulse } from "./live";
import { nameOf, refOf } from "./names";
import { useNeeds } from "./needs";
import { Ask, attempt, Dialog, Guard, Mark, Message } from "./parts";
import { postponed } from "./pointer";
import { go, jobPage, useRoute, workerPage } from "./route";
import { useSubmit } from "./submit";
import { hour, number, span, zone } from "./words";

interface PageInfo { id: string; title: string; key: string; count?: string; route?: string }

const pages: (PageInfo | null)[] = [
  { id: "", title: "Overview", key: "o" }, { id: "jobs", title: "Jobs", key: "j" }, { id: "workers", title: "Workers", key: "w" },
  { id: "anomalies", title: "Anomalies", key: "s", route: "GET /v1/entropy" }, { id: "actions", title: "Actions", key: "a" }, null,
  { id: "schedules", title: "Schedules", key: "t" }, { id: "events", title: "Events", key: "e" }, { id: "cluster", title: "Cluster", key: "f" },
];
const offered = (p: PageInfo | null) => !p?.route || may(p.route);
const href = (p: PageInfo) => (p.id ? `/ui/${p.id}` : "/");

export const theme = {
  get: () => document.documentElement.dataset.theme,
  set(t: string, keep = true) {
    document.documentElement.dataset.theme = t;
    if (keep) localStorage.setItem("theme", t);
  },
};
const dark = matchMedia("(prefers-color-scheme: dark)");
theme.set(new URLSearchParams(location.search).get("theme") ?? localStorage.getItem("theme") ?? (dark.matches ? "dark" : "light"), false);
dark.addEventListener("change", () => localStorage.getItem("theme") ?? theme.set(dark.matches ? "dark" : "light", false));

export function Frame({ children }: { children: ComponentChildren }) {
  const { page } = useRoute(), [menu, showMenu] = useState(false);
  const status = useData<Status>("/v1/status").data;
  const needs = useNeeds();
  const jobs = status?.jobs ?? {}, open = ["scheduled", "pending", "assigned", "running", "lost", "retrying"].reduce((n, s) => n + (jobs[s] ?? 0), 0);
  const workers = status?.workers ?? {}, all = Object.entries(workers).reduce((n, [s, k]) => n + (s === "left" ? 0 : k), 0);
  const counts: Record<string, string> = {
    "": needs.total ? number(needs.total) : "",
    jobs: open ? number(open) : "",
    workers: all ? ((workers.alive ?? 0) === all ? String(all) : `${workers.alive ?? 0} of ${all}`) : "",
    anomalies: String(needs.anomalies.filter((d) => d.open && !d.muted).length || ""),
    actions: String(needs.concerns.filter((c) => c.kind === "approval").length || ""),
  };
  const link = (p: PageInfo) => ({ href: href(p), "aria-current": page === p.id ? ("page" as const) : undefined });
  const rail = <>
    <nav aria-label="Pages">{pages.filter(offered).map((p) => (p ? <a key={p.id} {...link(p)}>{p.title}<span>{counts[p.id]}</span></a> : <hr />))}</nav>
    <Guard><Pulse /></Guard>
  </>;
  return (
    <>
      <a class="skip" href="#main" onClick={(e) => { e.preventDefault(); document.getElementById("main")?.focus(); }}>Skip to content</a>
      <aside class="rail">
        <a class="brand" href="/"><svg width="26" height="20" viewBox="0 0 26 20" aria-hidden="true" fill="none" stroke-width="2.6"><path d="M0 3h26" stroke="var(--thread)" /><path d="M0 10h8c6 0 5 7 10 7h8" stroke="var(--live)" /><path d="M0 17h10M16 10h10" stroke="var(--thread)" /></svg>Entropy</a>
        {rail}
      </aside>
      <main class="sheet" id="main" tabIndex={-1}><Offline />{children}</main>
      <nav class="bottom" aria-label="Pages, short">{pages.filter((p) => p && offered(p)).slice(0, 4).map((p) => <a key={p!.id} {...link(p!)}><b>{counts[p!.id]?.replace(" of ", "/") || "·"}</b>{p!.title}</a>)}
        <button aria-haspopup="dialog" onClick={() => showMenu(true)}><b aria-hidden="true">☰</b>Menu</button></nav>
      {menu && <Dialog label="Menu" close={() => showMenu(false)}><div class="menu" onClick={(e) => (e.target as Element).closest("a") && showMenu(false)}>{rail}</div></Dialog>}
      <Keys /><Ask /><Message />
    </>
  );
}

/** signOut ends the session on the control plane. The reload leaves none of its data in the tab. */
const signOut = () => attempt(async () => {
  await change("/v1/session", {}, "DELETE");
  location.reload();
});

function Pulse() {
  const p = usePulse(20_000), [, draw] = useState(0);
  const other = theme.get() === "dark" ? "light" : "dark";
  return (
    <div class="pulse">
      <b>{p.on ? <svg width="8" height="8" viewBox="0 0 8 8" aria-hidden="true"><circle class="alive" cx="4" cy="4" r="3" fill="var(--live)" /><circle cx="4" cy="4" r="3" fill="var(--live)" /></svg> : <Mark of="away" />}{!p.on ? "Not connected" : postponed.size ? "Paused under the pointer" : "Live"}</b>
      {hour(Date.now())}, {zone}<br />
      {who()?.level ? `${who()!.name}, ${who()!.level}` : who()?.role}<br />
      <button class="btn small" onClick={() => { theme.set(other); draw((n) => n + 1); }}>{other === "dark" ? "Dark" : "Light"}</button>{" "}
      <button class="btn small change" onClick={signOut}>Sign out</button>
    </div>
  );
}

function Offline() {
  const p = usePulse(1000);
  useEffect(() => void document.body.classList.toggle("offline", !p.on), [p.on]);
  if (p.on) return null;
  return (
    <div class="banner heal" role="status">
      <Mark of="away" /><span><b>No answer from the control plane since {hour(p.heard)}.</b> What you see is {span(Math.max(1000, Date.now() - p.heard))} old. Jobs keep running. Retrying in {Math.max(0, Math.ceil((p.next - Date.now()) / 1000))} s.</span>
      <button class="btn small" onClick={tryNow}>Try now</button>
    </div>
  );
}

/** Top is the head of a page: its title is the answer, the sentence says the rest. */
export function Top({ title, children, facts }: { title: string; children?: ComponentChildren; facts?: ComponentChildren }) {
  useEffect(() => void (document.title = `${title} – Entropy`), [title]);
  return (
    <div class="top">
      <div><h1>{title}</h1><p>{children}</p>{facts}</div>
      <button class="find" aria-label="Search" onClick={() => openPalette()}><svg width="14" height="14" viewBox="0 0 14 14" fill="none" stroke="currentColor" stroke-width="1.6" aria-hidden="true"><circle cx="6" cy="6" r="4.4" /><path d="M9.4 9.4L13 13" /></svg><span>Search</span><kbd>/</kbd></button>
    </div>
  );
}

let openPalette = () => {};

/* What single keys do on the page that is shown; pages add theirs. */
export const keys: { [key: string]: { does: string; run: () => void } } = {};

/** useKeys gives a page keys of its own while it is shown. */
export function useKeys(own: typeof keys) {
  const ref = useRef(own);
  ref.current = own;
  const names = Object.keys(own).join();
  useEffect(() => {
    const mine = names.split(",").filter(Boolean);
    for (const k of mine) keys[k] = { does: ref.current[k]!.does, run: () => ref.current[k]?.run() };
    return () => mine.forEach((k) => delete keys[k]);
  }, [names]);
}

const writes = (e: Event) => (e.target as Element).matches?.("input:not([type=checkbox]), textarea, select, [contenteditable]");
const singles = () => localStorage.getItem("keys") !== "off";

function Keys() {
  const [find, setFind] = useState(false), [help, setHelp] = useState(false), after = useRef(0);
  openPalette = () => setFind(true);
  useEffect(() => {
    const press = (e: KeyboardEvent) => {
      if (e.key.toLowerCase() === "k" && (e.metaKey || e.ctrlKey)) {
        e.preventDefault();
        return setFind(true);
      }
      if (writes(e) || e.metaKey || e.ctrlKey || e.altKey || document.querySelector("dialog[open]") || !singles()) return;
      const g = Date.now() - after.current < 1500;
      after.current = 0;
      const to = g && pages.find((p) => p?.key === e.key);
      if (to) return go(href(to));
      if (e.key === "g") return void (after.current = Date.now());
      if (e.key === "/" || e.key === "?") {
        e.preventDefault();
        return e.key === "/" ? setFind(true) : setHelp(true);
      }
      const own = e.key === "Enter" && (e.target as Element).closest?.("a, button, summary") ? undefined : keys[e.key];
      if (own) {
        e.preventDefault();
        own.run();
      }
    };
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, []);
  return <>{find && <Palette close={() => setFind(false)} />}{help && <Help close={() => setHelp(false)} />}</>;
}

function Help({ close }: { close: () => void }) {
  const [on, set] = useState(singles());
  const flip = () => {
    localStorage.setItem("keys", on ? "off" : "on");
    set(!on);
  };
  const rows: [string, string][] = [["/ or Ctrl K", "search"], ...pages.flatMap((p): [string, string][] => (p ? [[`g ${p.key}`, p.title]] : [])), ...Object.entries(keys).map(([k, v]): [string, string] => [k, v.does])];
  return <Dialog label="Keyboard shortcuts" close={close}><div class="question"><h3>Keyboard shortcuts</h3><dl class="keys">{rows.map(([k, t]) => <><dt><kbd>{k}</kbd></dt><dd>{t}</dd></>)}</dl><label class="check"><input type="checkbox" checked={on} onChange={flip} /> Enable single-key shortcuts</label><div class="btns"><button class="btn" onClick={close}>Close</button></div></div></Dialog>;
}

interface Choice { mark: string; text: string; about: string; run: () => unknown }

function Palette({ close }: { close: () => void }) {
  const [text, set] = useState(""), [at, move] = useState(0), [later, setLater] = useState("");
  const submit = useSubmit();
  useEffect(() => {
    const timer = setTimeout(() => setLater(text.trim()), 120);
    return () => clearTimeout(timer);
  }, [text]);
  const found = useData<JobPage>(later ? address("/v1/jobs", { search: later, limit: 7, collapse: true }) : null, 30_000, true).data?.jobs ?? [];
  const numbered = useNumbered(text.trim()), jobs = [...(numbered ? [numbered] : []), ...(isNumber(text.trim()) ? [] : found)];
  const workers = useData<WorkerList>("/v1/workers").data?.workers ?? [];
  const schedules = useData<ScheduleList>("/v1/schedules").data?.schedules ?? [];
  const choices = useMemo(() => {
    const words = text.trim().toLowerCase(), has = (s: string) => s.toLowerCase().includes(words);
    const all: Choice[] = [];
    for (const p of pages) if (p && offered(p) && has(p.title)) all.push({ mark: "left", text: p.title, about: `page, g ${p.key}`, run: () => go(href(p)) });
    if (may("POST /v1/jobs") && has("submit a job")) all.unshift({ mark: "pending", text: "Submit a job", about: "command, files, schedule", run: () => submit.open() });
    if (!words) return all;
    for (const w of workers) if (has(w.id)) all.push({ mark: w.state === "alive" ? "alive" : "away", text: w.id, about: `worker, ${w.state}`, run: () => go(workerPage(w.id)) });
    for (const s of schedules ?? []) if (has(s.name)) all.push({ mark: "scheduled", text: s.name, about: `schedule, ${s.cron}`, run: () => go(`/ui/schedules?name=${encodeURIComponent(s.name)}`) });
    for (const j of jobs) all[j === numbered ? "unshift" : "push"]({ mark: stateOf(j), text: title(j), about: `job ${refOf(j)}, ${stateOf(j)}${j.worker_id ? ` on ${j.worker_id}` : ""}`, run: () => go(jobPage(j.id)) });
    const one = jobs[0];
    if (one && !one.array && may("POST /v1/jobs")) all.push({ mark: "retrying", text: `Run ${nameOf(one)} again`, about: "with changes", run: () => submit.open(one.spec) });
    if (one && !ended(one.state) && may("POST /v1/jobs/{id}/cancel"))
      all.push({ mark: "canceled", text: `Cancel ${nameOf(one)}`, about: "asks first", run: () => cancel(one) });
    all.push({ mark: "pending", text: `Jobs with “${text.trim()}”`, about: "list all", run: () => go(address("/ui/jobs", { search: text.trim() })) });
    return all;
  }, [text, jobs, workers, schedules]);
  const chosen = Math.min(at, choices.length - 1);
  const run = (c?: Choice) => {
    close();
    c?.run();
  };
  const press = (e: KeyboardEvent) => {
    const by = { ArrowDown: 1, ArrowUp: -1 }[e.key];
    if (by) {
      e.preventDefault();
      move((chosen + by + choices.length) % choices.length);
    } else if (e.key === "Enter") {
      e.preventDefault();
      run(choices[chosen]);
    }
  };
  return (
    <Dialog label="Search" close={close}>
      <div class="pal">
        <input role="combobox" aria-expanded="true" aria-controls="choices" aria-activedescendant={`choice${chosen}`} aria-label="Search" placeholder="A job, a worker, a page or a command" value={text} onInput={(e) => { set(e.currentTarget.value); move(0); }} onKeyDown={press} autoFocus />
        <ul role="listbox" id="choices" aria-label="Results">{choices.slice(0, 14).map((c, i) => <li key={c.text + i} role="option" id={`choice${i}`} aria-selected={i === chosen} onClick={() => run(c)}><Mark of={c.mark} /><span class="cut">{c.text}</span><small>{c.about}</small></li>)}</ul>
      </div>
    </Dialog>
  );
}
