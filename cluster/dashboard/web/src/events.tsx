import { useEffect, useRef, useState } from "preact/hooks";
import type { Event as Fact, EventPage } from "./api.gen";
import { address, get, Problem } from "./api";
import { Top, useKeys } from "./frame";
import { isNumber } from "./jobfacts";
import { withNames } from "./names";
import { jobPage, workerPage } from "./route";
import { Empty, Failure } from "./parts";
import { count, date, hms, list, number, readable, span } from "./words";

const most = 1000; // rows that are kept
const listed = 400; // rows that are shown

type Row = { fact: Fact } | { gap: string; at: number };
const seq = (r: Row) => ("fact" in r ? r.fact.seq ?? 0 : r.at);

/** about says the most telling of an event's attributes. */
function about(e: Fact): string {
  const a = (e.attrs ?? {}) as Record<string, unknown>, s = (k: string) => (typeof a[k] === "string" || typeof a[k] === "number" ? String(a[k]) : "");
  return list(s("worker_id") && `on ${s("worker_id")}`, s("attempt") && `attempt ${s("attempt")}`, s("command"), s("message") || s("reason"), s("waited") && `waited: ${s("waited")}`, s("bits") && `${Number(s("bits")).toFixed(1)} bits`);
}

const windows = { first: 500, largest: 10_000 }; // events that one request searches

interface Filter { type: string; search: string }

/** older yields the matching events up to a position, the newest first, in ever larger windows. */
async function* older(position: string, filter: Filter, signal: AbortSignal) {
  const [epoch, newest = 0] = position.split(":").map(Number);
  for (let to = newest, limit = windows.first; to > 0; limit = Math.min(4 * limit, windows.largest)) {
    let from = Math.max(0, to - limit);
    const read = () => get<EventPage>(address("/v1/events", { ...filter, after: from > 0 && `${epoch}:${from}`, limit }), signal);
    const page = await read().catch((e) => {
      if (!(e instanceof Problem) || e.code !== "conflict") throw e;
      from = 0; // the window begins before the oldest event that is kept
      return read();
    });
    yield (page.events ?? []).filter((e) => (e.seq ?? 0) <= to).reverse();
    to = from;
  }
}

/** useStream lists the events that match, searching back until it has enough. It then follows the journal exactly:
 * after a broken connection it goes on from the last event that was seen, and says how many came meanwhile. */
function useStream({ type, search }: Filter) {
  const [rows, set] = useState<Row[]>([]), [searching, setSearching] = useState(true), [error, fail] = useState<Problem>();
  useEffect(() => {
    const stop = new AbortController();
    const begin = async () => {
      const { next } = await get<EventPage>("/v1/events?latest=true", stop.signal), found: Row[] = [];
      for await (const events of older(next, { type, search }, stop.signal)) {
        found.push(...events.map((fact) => ({ fact })));
        set(found.slice(0, most));
        if (found.length > listed || !(type || search)) break; // or a user with few events would read the whole journal at each visit
      }
      setSearching(false);
      return next;
    };
    const run = async () => {
      for (let after = "", lost = 0, failures = 0; !stop.signal.aborted; ) {
        try {
          after ||= await begin();
          const page = await get<EventPage>(address("/v1/events", { after, type, search, limit: 1000, wait: lost ? "" : "25s" }), stop.signal);
          after = page.next;
          const fresh: Row[] = (page.events ?? []).map((fact) => ({ fact }));
          if (lost) fresh.push({ gap: `not connected for ${span(Date.now() - lost)}; ${count(fresh.length, "event was", "events were")} fetched after it`, at: (page.events ?? []).at(-1)?.seq ?? 0 });
          lost = failures = 0;
          if (fresh.length) set((r) => [...fresh.reverse(), ...r].slice(0, most));
        } catch (e) {
          if (stop.signal.aborted || !(e instanceof Problem)) return;
          if (e.status === 400 || e.status === 401) return fail(e);
          lost ||= Date.now();
          await new Promise((r) => setTimeout(r, Math.min(4000, 500 * 2 ** failures++)));
        }
      }
    };
    void run();
    return () => stop.abort();
  }, []);
  return { rows, searching, error };
}

export function Events() {
  const [type, setType] = useState(""), [text, setText] = useState(""), [search, setSearch] = useState(""), [paused, pause] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setSearch(isNumber(text.trim()) ? text.trim().replace(/^#?/, "#") : text.trim()), 200); // as in the job list
    return () => clearTimeout(timer);
  }, [text]);
  useKeys({ p: { does: "pause or resume", run: () => pause(!paused) } });
  return (
    <>
      <Top title="Events">The journal's events, the newest first. After a lost connection, the list catches up.</Top>
      <div class="filter"><select aria-label="Type" value={type} onChange={(e) => setType(e.currentTarget.value)}>{["", "job.", "worker.", "action.", "schedule.", "array.", "token."].map((t) => <option value={t}>{t ? t.replace(".", "") : "all types"}</option>)}</select><input type="search" aria-label="Filter events" placeholder="Filter events" value={text} onInput={(e) => setText(e.currentTarget.value)} /><button class="btn small" aria-pressed={paused} onClick={() => pause(!paused)}>{paused ? "Resume" : "Pause"}</button></div>
      <Stream key={`${type} ${search}`} filter={{ type, search }} paused={paused} resume={() => pause(false)} />
    </>
  );
}

/** Stream lists the events of one filter. It stands still while it is paused or under the pointer. */
function Stream({ filter, paused, resume }: { filter: Filter; paused: boolean; resume: () => void }) {
  const { rows, searching, error } = useStream(filter), [over, setOver] = useState(false), [open, setOpen] = useState(0), still = useRef<Row[]>(undefined);
  if (!still.current || !(paused || over)) still.current = searching ? undefined : rows;
  const shown = still.current ?? rows, news = rows.filter((r) => !shown[0] || seq(r) > seq(shown[0])).length;
  if (error) return <Failure error={error} />;
  return (
    <>
      {news > 0 && <button class="news" onClick={() => { resume(); setOver(false); }}>{number(news)} new</button>}
      {!shown.length && !searching && <Empty title={filter.type || filter.search ? "No events match" : "No recent events"}>New ones appear here as they happen. A filter searches all events.</Empty>}
      <ul class="stream" onMouseEnter={() => setOver(true)} onMouseLeave={() => setOver(false)}>
        {shown.slice(0, listed).map((r) => "fact" in r ? <Line key={r.fact.seq} e={r.fact} open={open === r.fact.seq} flip={() => setOpen(open === r.fact.seq ? 0 : seq(r))} /> : <li class="heal" key={`gap${r.at}${r.gap}`}><span /><span>{hms(Date.now())}</span><span>gap</span><span>{r.gap}</span></li>)}
      </ul>
      {searching && <p class="soft" role="status">Searching older events…</p>}
      {shown.length > listed && <p class="soft">Only the newest {listed} are shown. List all with <code>entropy events</code>.</p>}
    </>
  );
}

function Line({ e, open, flip }: { e: Fact; open: boolean; flip: () => void }) {
  const [kind, id] = [e.entity_id.split(":", 1)[0], e.entity_id.slice(e.entity_id.indexOf(":") + 1)];
  return <li><button class="soft link" aria-expanded={open} aria-label={`Details of event ${e.seq}`} onClick={flip}>{number(e.seq ?? 0)}</button><span class="soft">{date(e.ts) !== date(Date.now()) && `${date(e.ts)} `}{hms(e.ts)}</span><span>{e.event_type}</span><span class="outcome">{kind === "job" || kind === "array" ? <a href={jobPage(id)}>{withNames(id)}</a> : kind === "worker" ? <a href={workerPage(id)}>{id}</a> : e.entity_id} <span class="soft">{readable(about(e))}</span></span>{open && <pre class="well preview whole" tabIndex={0}>{JSON.stringify(e, null, 1)}</pre>}</li>;
}
