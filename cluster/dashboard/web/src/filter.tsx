// The filter of the job list. It lives in the URL, so that a view can be shared.
import { useEffect, useRef, useState } from "preact/hooks";
import type { JobFilter } from "./api.gen";
import { may } from "./api";
import { isNumber, openStates } from "./jobfacts";
import { go, here } from "./route";
import { useSubmit } from "./submit";
import { duration } from "./words";

const chipFields = ["state", "queue", "tenant", "name", "array", "parent", "ancestor", "label"];
const fields = [...chipFields, "search", "user", "since", "until"];
const views = [["All", ""], ["Unfinished", openStates.join()], ["Running", "running"], ["Waiting", "pending,scheduled,retrying,lost"], ["Failed", "failed"], ["Succeeded", "succeeded"], ["Canceled", "canceled"]] as const;
const periods = [["", "Any time"], ["1h", "Last hour"], ["24h", "Last 24 hours"], ["168h", "Last 7 days"]] as const;

/** filterOf returns the parameters of a URL that select jobs. */
export const filterOf = (query: URLSearchParams) => new URLSearchParams(fields.flatMap((f) => query.getAll(f).filter(Boolean).map((v) => [f, v])));

/** resolved writes a filter as the API takes it: a period such as since=24h as a time, and the state held as its flag. A search
 * for a job number means only that job. In quotes, digits are text like any other. */
export function resolved(filter: URLSearchParams) {
  const q = new URLSearchParams(filter), ago = duration(q.get("since")?.match(/^\d+[hm]$/)?.[0]), search = q.get("search");
  const states = q.getAll("state").join().split(",").flatMap((s) => views.find(([title]) => title.toLowerCase() === s)?.[1].split(",") ?? s).filter(Boolean);
  const others = states.filter((s) => s !== "held");
  q.delete("state");
  if (others.length) q.set("state", others.join());
  if (others.length < states.length) q.set("held", "true");
  if (ago) q.set("since", new Date(Date.now() - ago).toISOString());
  if (search) q.set("search", isNumber(search) ? search.replace(/^#?/, "#") : wordsOf(search).map(unquoted).join(" "));
  return q;
}

/** asBody writes a resolved filter as POST /v1/bulk takes it. */
export function asBody(q: URLSearchParams): JobFilter {
  const f: JobFilter = {}, labels = q.getAll("label").map((l) => [l.slice(0, l.indexOf("=")), l.slice(l.indexOf("=") + 1)]);
  for (const k of ["queue", "tenant", "name", "array", "parent", "ancestor", "search", "user", "since", "until"] as const) if (q.has(k)) f[k] = q.get(k)!;
  if (q.has("state")) f.states = q.getAll("state").flatMap((s) => s.split(","));
  if (q.get("held") === "true") f.held = true;
  if (labels.length) f.labels = Object.fromEntries(labels);
  return f;
}

/** edit changes the URL of the list, and returns to its first page. */
export function edit(f: (q: URLSearchParams) => void) {
  const q = here().query;
  q.delete("cursor");
  f(q);
  go(q.size ? `/ui/jobs?${q}` : "/ui/jobs", true);
}
export const narrow = (values: Record<string, string>) => edit((q) => Object.entries(values).forEach(([k, v]) => (v ? q.set(k, v) : q.delete(k))));

interface View { title: string; query: Record<string, string> }
function saved(): View[] {
  try {
    return [...JSON.parse(localStorage.getItem("views") ?? "[]")];
  } catch {
    return [];
  }
}

export function Views({ query }: { query: URLSearchParams }) {
  const [mine, setMine] = useState(saved), submit = useSubmit(), filter = filterOf(query).toString();
  const keep = () => {
    const title = prompt("Name of this view")?.trim();
    if (!title) return;
    const next = [...mine.filter((v) => v.title !== title), { title, query: Object.fromEntries([...query].filter(([k]) => k !== "cursor")) }];
    localStorage.setItem("views", JSON.stringify(next));
    setMine(next);
  };
  return (
    <div class="chips" role="group" aria-label="Views">
      {views.map(([title, state]) => <button key={title} class="chip" aria-pressed={(query.get("state") ?? "") === state} onClick={() => narrow({ state })}>{title}</button>)}
      {mine.map((v) => <button class="chip" aria-pressed={filterOf(new URLSearchParams(v.query)).toString() === filter} onClick={() => go(`/ui/jobs?${new URLSearchParams(v.query)}`, true)}>{v.title}</button>)}
      <button class="btn plain desk" onClick={keep}>Save this view</button>
      {may("POST /v1/jobs") && <button class="btn first change push" onClick={() => submit.open()}>Submit a job</button>}
    </div>
  );
}

const exact = /^(queue|team|tenant|name|array|parent|ancestor|state|owner):(.*)$/i;
const alias: Record<string, string> = { team: "tenant", owner: "user" };
/** wordsOf splits at the spaces that are outside quotes. A quote opens only at the start of a word or of a field's value. */
const wordsOf = (text: string) => text.match(/(\w+:)?("[^"]*"?|'[^']*'?|“[^”]*”?)|\S+/g) ?? [];
const unquoted = (word: string) => word.replace(/^["'“](.*?)["'”]?$/, "$1");

/** fieldOf returns the parameter and value that a word such as name:"my model" sets, if any. */
function fieldOf(word: string) {
  const [, typed = "", value = ""] = word.match(exact) ?? [], key = typed.toLowerCase();
  return key ? [[alias[key] ?? key, key === "state" ? unquoted(value).toLowerCase() : unquoted(value)]] : [];
}

/** useTyped binds an input to a parameter of the URL, which follows it after a pause in typing. */
function useTyped(key: string, value: string, clean: (text: string) => string) {
  const [text, set] = useState(value), timer = useRef(0), sent = useRef(value);
  useEffect(() => {
    if (value !== sent.current) set((sent.current = value)); // changed by a link or the back button
  }, [value]);
  useEffect(() => () => clearTimeout(timer.current), []);
  const type = (typed: string) => {
    set(typed);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => here().page === "jobs" && !here().id && narrow({ [key]: (sent.current = clean(typed)) }), 300);
  };
  return [text, type] as const;
}

const localTime = (iso: string | null) => {
  const t = new Date(iso ?? "");
  return Number.isNaN(+t) ? "" : new Date(+t - t.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
};
const isoTime = (local: string) => (/^\d{4}-/.test(local) ? new Date(local).toISOString() : "");

export function Filter({ query, csv }: { query: URLSearchParams; csv: string }) {
  const free = (text: string) => wordsOf(text).filter((w) => !exact.test(w)).join(" ");
  const [text, type] = useTyped("search", query.get("search") ?? "", free), [user, typeUser] = useTyped("user", query.get("user") ?? "", (t) => t.trim());
  const since = query.get("since") ?? "", [chosen, setCustom] = useState(false), custom = chosen || query.has("until") || !periods.some(([p]) => p === since);
  const enter = (e: KeyboardEvent) => {
    if (e.key !== "Enter") return;
    type(free(text));
    narrow({ ...Object.fromEntries(wordsOf(text).flatMap(fieldOf)), search: free(text) });
  };
  const period = (p: string) => {
    setCustom(p === "custom");
    narrow({ since: p === "custom" ? "" : p, until: "" });
  };
  return (
    <div class="filter" role="search">
      {chipFields.flatMap((k) => query.getAll(k).filter((v) => k !== "state" || !views.some(([, s]) => s === v)).map((v) => <span key={k + v} class="word">{k} {v} <button aria-label={`Remove ${k} ${v}`} onClick={() => edit((q) => q.delete(k, v))}>×</button></span>))}
      <input key="search" type="search" aria-label="Filter jobs" placeholder="Name, number, ID, word of the command, label=value, queue:gpu" value={text} onInput={(e) => type(e.currentTarget.value)} onKeyDown={enter} />
      <input key="owner" class="short" aria-label="Owner" placeholder="Owner" value={user} onInput={(e) => typeUser(e.currentTarget.value)} />
      <select key="period" aria-label="Submitted" value={custom ? "custom" : since} onChange={(e) => period(e.currentTarget.value)}>{periods.map(([p, t]) => <option value={p}>{t}</option>)}<option value="custom">Time range</option></select>
      {custom && (["since", "until"] as const).map((k) => <label key={k}>{k} <input class="short" type="datetime-local" defaultValue={localTime(query.get(k))} onChange={(e) => narrow({ [k]: isoTime(e.currentTarget.value) })} /></label>)}
      <a key="csv" class="btn small" href={csv} download="jobs.csv" title="Every job that matches, including array members">Export CSV</a>
    </div>
  );
}
