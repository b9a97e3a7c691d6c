import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { BulkReply, Explanation, Job, JobFilter, JobPage, Status } from "./api.gen";
import { change, get, job, ownOnly } from "./api";
import { changesOf } from "./changes";
import { asBody, Filter, filterOf, narrow, resolved, Views } from "./filter";
import { Top, useKeys } from "./frame";
import { asGroup, kindOf, type Listed, membersOf, wordOf } from "./groups";
import { between, cancel, ended, expected, lasted, membersIn, openStates, owner, ownerFilter, paramsOf, Progress, stateOf, tallyText, title, took, useNumbered } from "./jobfacts";
import { useData, usePulse } from "./live";
import { ask, attempt, Beside, Do, Empty, Failure, Guard, Loading, Mark, State, tell, usePhone, type Usual } from "./parts";
import { go, jobPage, useRoute, workerPage } from "./route";
import { useSubmit } from "./submit";
import { noticesOf, progressOf } from "./usage";
import { useUsual } from "./usual";
import { ago, count, hm, line, list, ms, number, readable, span } from "./words";

/** The list is always the answer to one request, which grows through these sizes as it is
 * scrolled. Rows can therefore never be left over from another filter or an earlier state. */
const sizes = [100, 300, 1000];
const explained = 40; // waiting jobs on the screen whose reason is requested

/** pageOf is where a row leads. */
const pageOf = (j: Listed) => (j.group ? `/ui/jobs?${membersOf(j)}` : jobPage(j.id));

export function Jobs() {
  const { query } = useRoute(), s = useData<Status>("/v1/status").data?.jobs, n = (state: string) => number(s?.[state] ?? 0);
  const written = filterOf(query).toString(), filter = useMemo(() => resolved(new URLSearchParams(written)).toString(), [written]);
  const sort = query.get("sort") ?? "-number", cursor = query.get("cursor") ?? "";
  return (
    <>
      <Top title="Jobs">{s && `${ownOnly() ? "The list has the jobs of your tenant. In the whole cluster: " : ""}${n("running")} running, ${number((s.pending ?? 0) + (s.scheduled ?? 0) + (s.retrying ?? 0) + (s.lost ?? 0))} waiting, ${n("succeeded")} succeeded, ${n("failed")} failed.`}</Top>
      <Views query={query} />
      <Filter query={query} csv={`/v1/jobs.csv?${filter}`} />
      <Guard key={[filter, sort, cursor].join()}><List filter={filter} searched={query.get("search") ?? ""} sort={sort} cursor={cursor} /></Guard>
    </>
  );
}

/** useReasons asks why the jobs on the screen do not run. */
function useReasons(jobs: Job[]) {
  const [why, set] = useState<Record<string, Explanation>>({});
  const wanted = jobs.filter((j) => j.state === "pending" && !j.held && !j.array).map((j) => j.id), pulse = usePulse();
  useEffect(() => {
    let gone = false;
    const queue = [...wanted];
    const work = async () => {
      for (let id = queue.shift(); id && !gone; id = queue.shift()) {
        const key = id, x = await get<Explanation>(job(id, "/explain")).catch(() => undefined); // the row stands without it
        if (x && !gone) set((w) => ({ ...w, [key]: x }));
      }
    };
    void Promise.all([work(), work()]);
    return () => void (gone = true);
  }, [wanted.join(), Math.floor(pulse.heard / 15_000)]);
  return why;
}

function List({ filter, searched, sort, cursor }: { filter: string; searched: string; sort: string; cursor: string }) {
  const [step, setStep] = useState(cursor ? sizes.length - 1 : 0), limit = sizes[step]!, phone = usePhone(), submit = useSubmit();
  const members = new URLSearchParams(filter).has("array"); // their variables hold their parameters
  const { data, error, stale } = useData<JobPage>(`/v1/jobs?omit_env=${!members}&${filter}&${new URLSearchParams({ collapse: "true", group: "true", sort, limit: String(limit), ...(cursor && { cursor }) })}`, 30_000, true);
  const jobs: Listed[] = data?.jobs?.map((j) => asGroup(j, data) ?? j) ?? [], grows = !!data?.next && !stale && jobs.length === limit && step < sizes.length - 1;
  const [flipped, setFlipped] = useState(new Set<string>()), [all, setAll] = useState(false); // with all, the flipped rows are the unselected ones
  const [at, move] = useState(-1), [top, setTop] = useState(0), box = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const scrolled = () => {
      const r = box.current?.getBoundingClientRect();
      if (!r?.height) return;
      setTop(Math.max(0, Math.floor(((-r.top / r.height) * jobs.length) / 10) * 10));
      if (grows && r.bottom - innerHeight < 600) setStep(step + 1);
    };
    addEventListener("scroll", scrolled, { passive: true });
    return () => removeEventListener("scroll", scrolled);
  }, [grows, step, jobs.length]);
  const numbered = useNumbered(searched), unlisted = jobs.some((j) => j.id === numbered?.id) ? undefined : numbered;
  const seen = jobs.slice(top, top + explained), why = useReasons(seen), usual = useUsual(seen.flatMap((j) => (j.started_at && j.name ? [j.name] : [])));
  const flip = (id: string) => setFlipped((old) => { const next = new Set(old); if (!next.delete(id)) next.add(id); return next; });
  const select = (everything: boolean) => { setFlipped(new Set()); setAll(everything); };
  const onCurrent = (f: (j: Listed) => unknown) => () => { const j = jobs[at]; if (j) f(j); };
  const moveTo = (i: number) => { move(Math.max(0, Math.min(i, jobs.length - 1))); document.querySelector(`[data-at="${i}"]`)?.scrollIntoView({ block: "nearest" }); };
  useKeys({
    j: { does: "next job", run: () => moveTo(at + 1) }, k: { does: "previous job", run: () => moveTo(at - 1) },
    Enter: { does: "open the job", run: onCurrent((j) => go(pageOf(j))) }, x: { does: "select the job", run: onCurrent((j) => j.group || flip(j.id)) },
    r: { does: "run the job again, with changes", run: onCurrent((j) => j.array || attempt(async () => submit.open((await get<Job>(job(j.id))).spec))) }, c: { does: "cancel the job (asks first)", run: onCurrent((j) => j.group || ended(j.state) || cancel(j)) },
  });
  if (!data) return error ? <Failure error={error} title="The jobs cannot be listed" /> : <Loading />;
  const picked = jobs.filter((j) => !j.group && flipped.has(j.id));
  const further = () => { const q = new URLSearchParams(location.search); q.set("cursor", data.next ?? ""); go(`/ui/jobs?${q}`); };
  const head = (key: string, text: string, c: string, first = key) => (
    <th class={c} aria-sort={sort === key ? "ascending" : sort === `-${key}` ? "descending" : undefined}><button class="sort" onClick={() => narrow({ sort: sort === key ? `-${key}` : sort === `-${key}` ? key : first })}>{text}</button></th>
  );
  return (
    <div ref={box} class="list" aria-busy={stale}>
      {unlisted && <p class="more">Job {searched} is <a class="in-text" href={jobPage(unlisted.id)}>{unlisted.spec.array && `member ${unlisted.spec.array.index} of `}{title(unlisted)}</a>: <State of={stateOf(unlisted)} /></p>}
      {!jobs.length && !data.next && !unlisted && (filter || cursor ? <Empty title="No jobs match">{new URLSearchParams(filter).get("user") === "admin" ? "An admin token has no user name. To list its jobs, click the owner of one of them." : "Remove a part of the filter to see more."}</Empty> : <Empty title="No jobs yet" command="entropy submit -- echo hello">A job is a command. This one says hello:</Empty>)}
      {jobs.length > 0 && (phone
        ? <ul class="rows cards">{jobs.map((j) => <li key={j.id} data-id={j.id}><Mark of={stateOf(j)} /><a class="cut" href={pageOf(j)}><b>{title(j)}</b></a><span class="soft">{ago(j.created_at)}</span><p class="outcome">{!j.array && <span class="state-word">{stateOf(j)} </span>}<Values j={j} /><Outcome j={j} x={why[j.id]} usual={usual(j.name)} /></p></li>)}</ul>
        : <table class="jobs">
          <thead><tr><th class="pick"><span class="sr">Select</span></th>{head("number", "Number", "no", "-number")}{head("state", "State", "st")}{head("name", "Name", "nm")}<th>Reason or result</th>{head("owner", "Owner", "ow")}<th class="wk wide">Worker</th>{head("duration", "Duration", "du num", "-duration")}<th class="su num">Submitted</th></tr></thead>
          <tbody>{jobs.map((j, i) => <Row key={j.id} j={j} at={i} current={i === at} filter={filter} x={why[j.id]} usual={usual(j.name)} chosen={all !== flipped.has(j.id)} flip={flip} />)}</tbody>
        </table>)}
      {(data.next || cursor) && <p class="btns more">
        {cursor && <button class="btn small" onClick={() => narrow({})}>Back to the start</button>}
        {data.next && (grows || stale ? <button class="btn small" disabled={stale} onClick={() => setStep(step + 1)}>Show more</button> : <button class="btn small" onClick={further}>{jobs.length < limit ? "Search older jobs" : "Next page"}</button>)}
      </p>}
      {(picked.length > 0 || all) && (
        <div class="all desk" role="status"><span>{all ? `All matching jobs are selected${flipped.size ? `, except ${count(flipped.size, "row")}` : ""}.` : `${picked.length} selected.`}</span>{(!all || flipped.size > 0) && <button class="link" onClick={() => select(true)}>Select all that match</button>}
          <div class="btns">{Object.entries(verbs).map(([verb, v]) => <Do route="POST /v1/bulk" run={async () => (await bulk(verb, v, asBody(new URLSearchParams(filter)), all ? undefined : picked, all ? [...flipped] : [])) && select(false)}>{v.does}</Do>)}<button class="btn" onClick={() => select(false)}>Select none</button></div>
        </div>
      )}
    </div>
  );
}

interface RowProps { j: Listed; at?: number; current?: boolean; no?: string; filter: string; x?: Explanation; usual?: Usual; chosen?: boolean; flip?: (id: string) => void }

function Row({ j, at, current, no, filter, x, usual, chosen, flip }: RowProps) {
  const [open, setOpen] = useState(false), state = stateOf(j), time = j.group ? undefined : took(j), gpus = j.spec.resources?.gpu;
  return <>
    <tr data-at={at} data-id={j.id} class={current ? "at" : flip ? "" : "member"} onClick={(e) => { if (!(e.target as Element).closest("a,button,input")) go(pageOf(j)); }}>
      <td>{flip && (!j.group || chosen) && <input type="checkbox" aria-label={`Select ${title(j)}`} checked={chosen} disabled={!!j.group} onChange={() => flip(j.id)} />}</td>
      <td class="soft cut">{j.group ? (kindOf(j.group) ? "actors" : "pool") : j.number ?? no}</td>
      <td><State of={x?.never && state === "pending" ? "never" : state} word={wordOf(j)(state)} /></td>
      <td><span class="named">{j.array && <button class="fold" aria-expanded={open} aria-label={`Members of ${title(j)}`} onClick={() => setOpen(!open)} />}<a class="cut" href={pageOf(j)} title={line(j.command ?? [])}><b>{title(j)}</b></a>{j.array && <span class="soft">×{number(j.array.count)}</span>}{j.spec.array && <span class="soft">[{j.spec.array.index}]</span>}{j.parent && <button class="link soft" title="Only the children of its parent" onClick={() => narrow({ parent: j.parent! })}>child</button>}</span></td>
      <td><div class="outcome"><Values j={j} /><Outcome j={j} x={x} usual={usual} /></div></td>
      <td class="cut">{j.principal && <button class="link soft cut" title={`Only the jobs of ${ownerFilter(j)}`} onClick={() => narrow({ user: ownerFilter(j) })}>{owner(j)}</button>}</td>
      <td class="cut wide">{j.worker_id && <a href={workerPage(j.worker_id)}>{j.worker_id}</a>}<span class="soft">{gpus ? `${j.worker_id ? ", " : ""}${count(Number(gpus), "GPU")}` : ""}</span></td>
      <td class="num">{time !== undefined && span(time)}{j.started_at && <Beside took={lasted(j)} usual={usual} alive={j.state === "running"} width={72} />}</td><td class="num soft">{hm(j.created_at)}</td>
    </tr>
    {open && <Members of={j} filter={filter} />}
  </>;
}

/** Members are the first jobs of an array or a group that the filter selects. */
function Members({ of, filter }: { of: Listed; filter: string }) {
  const { data, error } = useData<JobPage>(`/v1/jobs?omit_env=${!!of.group}&${membersOf(of, new URLSearchParams(filter))}&limit=20`);
  return <>
    {data?.jobs?.map((m) => <Row key={m.id} j={m} no={of.number ? `${of.number}.${m.spec.array?.index}` : ""} filter={filter} />)}
    {(!data || data.next) && <tr class="member"><td colSpan={3} /><td colSpan={2}>{data ? <a href={`/ui/jobs?${membersOf(of)}`}>List all members</a> : <span class="soft">{error?.message ?? "Loading"}</span>}</td></tr>}
  </>;
}

const Values = ({ j }: { j: Job }) => (paramsOf(j) ? <span class="mono" title={paramsOf(j)}>{paramsOf(j)} </span> : null);

/** awaited names the dependency of a blocked job. Of several, some may have ended, so they are only counted. */
const awaited = ({ spec: { after = [] } }: Job) => (after.length === 1 ? readable(`waiting for job ${after[0]!.job}`) : `waiting for ${count(after.length, "dependency", "dependencies")}`);

/** Outcome says why a job waits, or what came of it. */
function Outcome({ j, x, usual }: { j: Listed; x?: Explanation; usual?: Usual }) {
  if (j.array) return <span class="tally" title={tallyText(j.array, wordOf(j))}><Progress of={j.array} word={wordOf(j)} /><span class="soft">{list(j.stopped && "too many failures", tallyText(j.array, wordOf(j)), j.expected?.end_to && `expected end ${between(hm(j.expected.end_from), hm(j.expected.end_to), "to")}`)}</span></span>;
  if (j.held && !ended(j.state)) return <span class="soft">held until released</span>;
  if (j.state === "pending") return <span class={x?.never ? "need" : "soft"} title={readable(x?.summary)}>{x?.state === j.state ? (x.never ? "can never run: " : "") + readable(x.summary) : ""}</span>;
  if (j.state === "running") return <span class="soft">{list(noticesOf(j), progressOf(j), expected(j) || (usual && `usually done at about ${hm(ms(j.attempts?.at(-1)?.started_at) + usual.half)}`), j.losses > 0 && `restarted after ${count(j.losses, "loss", "losses")}`) || `attempt ${j.attempt}`}</span>;
  if (j.state === "succeeded" && j.artifacts?.some((f) => f.name === "entropy-raised")) return <span class="need">the call raised an exception</span>;
  if (j.state === "succeeded" && j.artifacts?.length) return <span class="soft">{j.artifacts.length > 2 ? `${j.artifacts.length} files` : j.artifacts.map((f) => f.name).join(", ")}</span>;
  if (j.state === "succeeded" && changesOf(j)) return <span class="soft">{count(changesOf(j)?.files ?? 0, "changed file")}</span>;
  if (j.state === "scheduled") return <span class="soft">{j.blocked ? awaited(j) : j.actor?.wake_after != null ? "sleeping" : j.spec.not_before ? `not before ${hm(j.spec.not_before)}` : ""}</span>;
  return <span class="soft" title={readable(j.message)}>{readable(j.message) || (j.reason !== "cancel" && j.reason)}</span>;
}

interface Verb { does: string; done: string; states: string[] }
const verbs: Record<string, Verb> = {
  retry: { does: "Retry", done: "retried", states: ["failed", "canceled"] }, hold: { does: "Hold", done: "held", states: openStates },
  release: { does: "Release", done: "released", states: openStates }, cancel: { does: "Cancel", done: "canceled", states: openStates },
};

/** bulk changes the picked rows, or else all jobs that the filter selects except some, after saying how many they are. Under a filter,
 * picked rows only narrow that filter. Jobs that are submitted after the count are left alone. */
const bulk = (verb: string, v: Verb, shown: JobFilter, rows: Job[] | undefined, except: string[]) => attempt(async () => {
  const filtered = Object.keys(shown).length > 0, picked = filtered ? undefined : rows, ids = rows?.map((j) => j.id);
  const filter: JobFilter = { ...(filtered ? shown : { states: v.states }), limit: 1000 }, request = picked ? { verb, ids } : { verb, filter, except, only: ids };
  const counted = picked ? undefined : await change<BulkReply>("/v1/bulk", { ...request, dry_run: true });
  const n = counted?.matched ?? picked!.reduce((sum, j) => sum + (j.array ? membersIn(j.array, v.states) || j.array.count : 1), 0);
  const leftOut = verb === "retry" && counted ? " Jobs that have been retried are left out." : "", jobs = count(n, "job");
  if (!n) return tell(`None of these jobs can be ${v.done}.${leftOut}`, true);
  const running = picked?.reduce((sum, j) => sum + (j.array ? membersIn(j.array, ["running"]) : +(j.state === "running")), 0);
  const idle = running === 0 || filter.states?.includes("running") === false;
  const cost = idle ? "None of them is running." : `${running ? `${count(running, "is", "are")} running. ` : ""}Running jobs lose their work since their last checkpoint.`;
  const named = picked?.some((j) => j.labels?.["entropy.kind"]) || filter.labels?.["entropy.kind"] ? " Named actors lose their state." : "";
  if ((verb === "cancel" || n > 1) && !(await ask(`${v.does} ${jobs}?`, verb === "cancel" ? cost + named : `${jobs} will be ${v.done}.${leftOut}`, `${v.does} ${jobs}`, "Keep them"))) return;
  const errors: string[] = [];
  let good = 0;
  filter.until ??= counted?.at;
  do {
    const r = await change<BulkReply>("/v1/bulk", request);
    for (const item of r.items ?? [])
      if (item.error) errors.push(item.error.message);
      else good++;
    filter.cursor = r.next;
  } while (filter.cursor);
  tell(errors.length ? `${number(good)} ${v.done}, ${number(errors.length)} not: ${errors[0]}` : `${number(picked ? n : good)} ${v.done}`, errors.length > 0);
  return true;
});
