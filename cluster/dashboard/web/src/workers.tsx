import { useState } from "preact/hooks";
import type { CreatedToken, Device, GPUHolder, GPULoad, GPUState, History, Job, JobPage, WorkerHistory, WorkerInfo, WorkerList } from "./api.gen";
import { change, may, ownOnly, who } from "./api";
import { Top } from "./frame";
import { lostOn, owner } from "./jobfacts";
import { useData } from "./live";
import { nameOf } from "./names";
import { ask, attempt, Command, Dialog, Do, Empty, Failure, Guard, Loading, Mark } from "./parts";
import { asOfLoss } from "./reasons";
import { jobPage, useRoute, workerPage } from "./route";
import { ago, count, goDuration, hm, list, ms, number, Plain, readable, size, span } from "./words";

/** stateOf is how a worker is shown: being away says more than being drained. */
export const stateOf = (w: WorkerInfo) => (w.state === "lost" ? "away" : w.state === "left" ? "left" : w.quarantined ? "quarantined" : w.draining || w.unfit || evacuating(w) ? "draining" : "alive");
/** slotsOf counts a worker's slots. Its actor slots count only while the others are full, because no other job can use them. */
export const slotsOf = (w: WorkerInfo) => Math.max(w.slots, Math.min(w.running, w.slots + (Number(w.labels?.["entropy.actor-slots"]) || 0)));
const evacuating = (w: WorkerInfo) => !!(w.evacuate_by || w.evacuating);
export const stateWord = (w: WorkerInfo) => (w.state === "lost" ? `lost ${ago(w.lost_at)}` : w.state === "alive" && w.unfit ? "unfit" : w.state === "alive" && evacuating(w) ? (w.evacuation?.done ? "evacuated" : "evacuating") : stateOf(w));

/** remediesOf says why a worker is unfit, and describes its restrictions and its alarms that have none. */
export const remediesOf = (w: WorkerInfo) => [
  ...(w.unfit && w.state === "alive" ? [`unfit: ${w.unfit}`] : []),
  ...(w.restrictions ?? []).map((r) => `${r.kind} for tenant ${r.tenant}: ${r.reason}; ${ms(r.until) > Date.now() ? `next trial at ${hm(r.until)}` : "on probation"}`),
  ...(w.alarms ?? []),
];

/** reasonOf says why a worker is out of service. The stored reason for a loss dates from that moment. */
export const reasonOf = (w: WorkerInfo) => asOfLoss(readable(w.reason));

/** runsOn reports whether a job, or one of its members, is on a worker. */
export function runsOn(j: Job, worker: string) {
  const a = j.attempts?.at(-1);
  return !!a && (j.state === "lost" ? lostOn(a) === worker : a.worker_id === worker || !!a.members?.some((m) => m.worker_id === worker));
}

const modeRoute = "POST /v1/workers/{name}/{mode}";
const setMode = (w: WorkerInfo, mode: string, done: string, more = {}) => attempt(() => change(`/v1/workers/${encodeURIComponent(w.id)}/${mode}`, more), done);

/** Controls are the buttons that take a worker out of service, and back. */
export function Controls({ w, small }: { w: WorkerInfo; small?: boolean }) {
  const [asking, askWithin] = useState(false), stopped = w.draining || w.quarantined || !!w.evacuate_by;
  const stop = (mode: string, does: string, done: string) => async () =>
    (await ask(`${does} ${w.id}?`, `It finishes its ${count(w.running, "job")} and gets no more until you resume it.`, `${does} it`)) && setMode(w, mode, done);
  const resumed = !w.evacuate_by ? "resumed" : w.quarantined ? "evacuation ended; still quarantined" : "resumed; the evacuation and any drain have ended";
  if (w.state !== "alive" || !may(modeRoute)) return null;
  return <>
    {stopped ? <Do small={small} route={modeRoute} run={() => setMode(w, "resume", resumed)}>Resume</Do> : <Do small={small} route={modeRoute} run={stop("drain", "Drain", "draining")}>Drain</Do>}
    {!stopped && !!w.restrictions?.length && <Do small={small} route={modeRoute} run={() => setMode(w, "resume", "resumed")}>Resume</Do>}
    {!small && !w.evacuate_by && <Do route={modeRoute} run={() => askWithin(true)}>Evacuate</Do>}
    {!stopped && <Do small={small} route={modeRoute} run={stop("quarantine", "Quarantine", "quarantined")}>Quarantine</Do>}
    {asking && <Evacuate w={w} close={() => askWithin(false)} />}
  </>;
}

function Evacuate({ w, close }: { w: WorkerInfo; close: () => void }) {
  const [within, set] = useState("5 min");
  const send = async (e: Event) => {
    e.preventDefault();
    if (await setMode(w, "evacuate", "evacuating", { within: goDuration(within) })) close();
  };
  return (
    <Dialog label={`Evacuate ${w.id}`} close={close}><form class="submit" onSubmit={send}><h3>Evacuate {w.id}?</h3>
      <p class="soft">It has {count(w.running, "job")}. Jobs with checkpoints are asked to save, and continue elsewhere. Jobs that still run at the time limit are stopped and lose their unsaved work. The worker gets no jobs until you resume it.</p>
      <label>Time limit<input required value={within} onInput={(e) => set(e.currentTarget.value)} /></label>
      <div class="btns"><button class="btn danger change">Evacuate it</button><button type="button" class="btn" onClick={close}>Go back</button></div></form></Dialog>
  );
}

/** Presence shows when a worker was away, from when it joined or the history begins. */
export function Presence({ history, past }: { history: History; past?: WorkerHistory }) {
  const to = ms(history.to), from = Math.min(to - 1, Math.max(ms(history.from), ms(past?.joined_at))), away = past?.away ?? [];
  const gone = away.reduce((n, a) => n + (a.to ? ms(a.to) : to) - Math.max(from, ms(a.from)), 0), period = from > ms(history.from) ? `since it joined ${span(to - from)} ago` : `in the last ${span(to - from)}`;
  return <><Strip away={away} from={from} to={to} /><small class="soft">{away.length ? `away for ${span(Math.max(0, gone))}` : "no outage"} {period}</small></>;
}

export function Workers() {
  const { query } = useRoute(), wanted = query.get("find") ?? "";
  const { data, error } = useData<WorkerList>("/v1/workers", 10_000);
  const page = useData<JobPage>("/v1/jobs?omit_env=true&state=running,assigned&limit=1000", 10_000).data, running = page?.jobs ?? [];
  const history = useData<History>("/v1/history?since=12h", 60_000).data;
  const [adding, add] = useState(false), [show, setShow] = useState<"jobs" | "teams" | "idle">("jobs");
  if (!data) return <><Top title="Workers" />{error ? <Failure error={error} /> : <Loading />}</>;
  const all = (data.workers ?? []).filter((w) => w.state !== "left" || Date.now() - ms(w.lost_at) < 86_400_000), here = all.filter((w) => w.state === "alive");
  const gpus = all.flatMap(gpusOf), good = gpus.filter((g) => g.state !== "lost" && g.state !== "set_aside"), slots = here.reduce((n, w) => n + slotsOf(w), 0), busy = here.reduce((n, w) => n + w.running, 0);
  const order = (w: WorkerInfo) => ({ away: 0, quarantined: 1, draining: 2, alive: w.devices?.length ? 3 : 4, left: 5 })[stateOf(w)];
  const shown = all.filter((w) => `${w.id} ${w.hostname}`.toLowerCase().includes(wanted.toLowerCase()) && (show !== "idle" || gpusOf(w).some((g) => g.state === "idle"))).sort((a, b) => order(a) - order(b) || (a.id < b.id ? -1 : 1));
  return (
    <>
      <Top title="Workers">{number(here.length)} of {count(all.length, "worker")} connected, {number(busy)} of {count(slots, "slot")} in use.{gpus.length > 0 && ` ${good.length} of ${count(gpus.length, "GPU")} healthy.`}</Top>
      <div class="bar">
        <div class="chips" role="group" aria-label="Show">{([["jobs", "By job"], ["teams", "By tenant"], ["idle", "Idle GPUs"]] as const).map(([k, t]) => <button class="chip" aria-pressed={show === k} onClick={() => setShow(k)}>{t}</button>)}</div>
        {gpus.length > 0 && <small class="soft desk">Width: GPU memory. Fill: memory in use. Line: utilization.</small>}
        <Do route="POST /v1/tokens" run={() => add(true)}>Add a worker</Do>
      </div>
      {!all.length && <Empty title="No workers yet" command="entropy worker">A worker runs the jobs. On this network it finds the control plane by itself:</Empty>}
      <ul class="wall">{shown.map((w) => <li key={w.id}><Guard><Host w={w} jobs={running.filter((j) => runsOn(j, w.id))} teams={show === "teams"} idle={show === "idle"} history={history} /></Guard></li>)}</ul>
      {ownOnly() && all.length > 0 && <p class="soft">Only the jobs of your tenant are drawn. The GPUs and the counts of slots cover all tenants.</p>}
      {page?.next && <p class="soft">Only the newest 1,000 running jobs are drawn.</p>}
      {adding && <AddWorker close={() => add(false)} />}
    </>
  );
}

const gpusOf = (w: WorkerInfo) => (w.state === "left" ? [] : w.gpu_states ?? []);
export const gpuOf = (w: WorkerInfo, d: Device) => w.gpu_states?.find((g) => g.index === d.index);

/** holdersOf returns who has a GPU, and how much of it. */
export const holdersOf = (w: WorkerInfo, d: Device) => (w.gpu_holders ?? []).filter(({ gpu }) => (gpu.uuid ? gpu.uuid === d.uuid : gpu.index === d.index));

const holderName = (h: GPUHolder) => h.user || h.tenant || "another tenant";
const holderTerms = (h: GPUHolder) => (h.since ? `for ${span(Date.now() - ms(h.since))}, ${h.run_timeout ? `time limit ${h.run_timeout}` : "no time limit"}` : "");

/** heldBy describes a holder of a GPU. */
export const heldBy = (h: GPUHolder) => `held by ${holderName(h)} ${holderTerms(h)}`.trim();

const low = (w: WorkerInfo) => !!w.load && w.load.disk_free_bytes > 0 && w.load.disk_free_bytes < 2e9;
const team = (j: Job) => (j.tenant !== "default" ? j.tenant : owner(j) || "default");
const title = (j: Job) => j.name || j.handler || j.command?.[0] || nameOf(j);

function Host({ w, jobs, teams, idle, history }: { w: WorkerInfo; jobs: Job[]; teams: boolean; idle: boolean; history?: History }) {
  const s = stateOf(w), devices = w.devices ?? [], cpu = Number(w.resources?.cpu ?? 0), mem = Number(w.resources?.mem ?? 0);
  const groups = new Map<string, { n: number; j: Job }>();
  for (const j of jobs) {
    const k = teams ? team(j) : title(j), g = groups.get(k);
    groups.set(k, { n: (g?.n ?? 0) + 1, j });
  }
  return (
    <>
      <div><h2><Mark of={s} /><a class="cut" href={workerPage(w.id)}>{w.id}</a></h2><small>{s === "away" ? <span class="heal">lost {ago(w.lost_at)}</span> : s !== "alive" ? <span class={s === "quarantined" ? "need" : "heal"}>{stateWord(w)}</span> : list(cpu && count(cpu, "CPU"), mem && size(mem))}{devices.length > 0 && <><br />{count(devices.length, "GPU")}{devices[0]?.memory_bytes ? ` of ${size(devices[0].memory_bytes)}` : ""}</>}</small></div>
      <div>
        {devices.length > 0 && <div class="gpus">{devices.filter((d) => !idle || gpuOf(w, d)?.state === "idle").map((d) => <GPU key={d.uuid || d.index} d={d} load={w.load?.gpus?.find((g) => g.uuid === d.uuid)} has={holdersOf(w, d).map((h) => ({ h, j: jobs.find((j) => j.id === h.job_id), share: Number(h.gpu.amount) || 1 }))} is={gpuOf(w, d)} teams={teams} back={() => setMode(w, "resume", "resumed", { device: String(d.index) })} />)}</div>}
        {s !== "away" && <div class="slots">{[...groups].slice(0, 12).map(([k, g]) => <a href={g.n === 1 ? jobPage(g.j.id) : workerPage(w.id)}>{k}{g.n > 1 && <span class="soft"> × {g.n}</span>}</a>)}{w.slots > w.running && <span class="free">{w.slots - w.running} of {w.slots} free</span>}</div>}
        {w.spooled > 0 && <p class="soft">{count(w.spooled, "finished result")} {w.spooled === 1 ? "is" : "are"} on its disk, and {w.spooled === 1 ? "counts" : "count"} when the host is back.</p>}
        {w.load && s !== "away" && <p class={low(w) ? "need" : "soft"}>{low(w) ? `The disk is nearly full: ${size(w.load.disk_free_bytes)} left.` : `CPU ${Math.round(w.load.cpu * 100)} % busy, ${size(w.load.memory_used_bytes)} of memory in use, ${size(w.load.disk_free_bytes)} of disk free.`}</p>}
        {remediesOf(w).map((text) => <p key={text} class="heal">{Plain(text)}</p>)}
        {w.reason && s !== "alive" && <p class="soft">{Plain(reasonOf(w))}</p>}
        {w.probation > 0 && <p class="soft">It takes one job at a time until {w.probation} have succeeded.</p>}
      </div>
      <div class="seen">
        {history && <Presence history={history} past={history.workers?.find((h) => h.id === w.id)} />}
        <div class="btns"><Controls w={w} small /></div>
      </div>
    </>
  );
}

function GPU({ d, load, has, is, teams, back }: { d: Device; load?: GPULoad; has: { h: GPUHolder; j?: Job; share: number }[]; is?: GPUState; teams: boolean; back: () => unknown }) {
  const gb = (d.memory_bytes ?? 0) / 1e9 || 16, out = is && is.state !== "idle" && is.state !== "held" && is.state, left = 1 - has.reduce((n, o) => n + o.share, 0);
  return (
    <div class="card" style={{ "--w": `${Math.min(100, (gb / 160) * 100)}%` }} title={list(`GPU ${d.index}`, d.model, is?.health !== "ok" && is?.health, ...has.map((o) => heldBy(o.h)))}>
      {out ? <div class={`gpu out${out === "set_aside" ? " need" : ""}`}>{out.replace("_", " ")}{out === "set_aside" && d.aside && <Do small route={modeRoute} run={back}>Resume</Do>}</div> : (
        <>{has.map((o) => <div class={`gpu${has.length + +(left > 0.01) > 1 ? " half" : ""}`} style={load && has.length === 1 ? { "--used": `${(load.memory_used_bytes / (d.memory_bytes || 1)) * 100}%`, "--busy": `${load.busy * 100}%`, "--c": `var(--${load.busy < 0.3 ? "need" : "live"})` } : undefined}>{o.j ? <a class="cut" href={jobPage(o.j.id)}>{teams ? team(o.j) : title(o.j)}</a> : <b class="cut">{holderName(o.h)}</b>}{has.length === 1 && left < 0.01 && <span class="soft cut">{!o.j ? holderTerms(o.h) : teams ? title(o.j) : team(o.j)}</span>}{load && has.length === 1 && left < 0.01 && <small><span>{size(load.memory_used_bytes)}</span><span class={load.busy < 0.3 ? "need" : ""}>{Math.round(load.busy * 100)} %</span></small>}</div>)}
          {left > 0.01 && <div class={`gpu free${has.length ? " half" : ""}`}>{has.length ? `${Math.round(left * 100)} % free` : "free"}</div>}</>
      )}
    </div>
  );
}

function Strip({ away, from, to }: { away: { from: string; to: string | null }[]; from: number; to: number }) {
  const W = 150, x = (t: number) => ((Math.max(from, t) - from) / (to - from)) * W;
  return <svg width={W} height="14" role="img" aria-label={away.length ? `away ${away.map((a) => hm(a.from)).join(", ")}` : "no outage"}><path d={`M0 7H${W}`} stroke="var(--thread-2)" stroke-width="6" />{away.map((a) => { const r = x(a.to ? ms(a.to) : to); return <><path d={`M${x(ms(a.from))} 7H${r}`} stroke="var(--sheet)" stroke-width="7" /><path d={`M${x(ms(a.from))} 7H${r}`} stroke="var(--heal)" stroke-width="1.6" stroke-dasharray="2 2" /></>; })}</svg>;
}

const loopback = (url: string) => /^(localhost|.*\.localhost|127\.[\d.]+|\[::1\])$/.test(new URL(url).hostname);

/** AddWorker makes a token for new hosts and says what to type there. */
function AddWorker({ close }: { close: () => void }) {
  // A loopback origin may be the proxy of entropy ui, or a tunnel, which no other host can use.
  const [token, set] = useState(""), server = loopback(location.origin) ? who()?.address ?? location.origin : location.origin;
  const make = () => attempt(async () => set((await change<CreatedToken>("/v1/tokens", { role: "join", ttl: "24h", note: "created in the console to add a worker" })).token));
  return (
    <Dialog label="Add a worker" close={close} wide><div class="question"><h3>Add a worker</h3>
      {loopback(server) && <p class="banner heal">The control plane listens only on {new URL(server).host}, so this works only on its own machine. For other hosts, restart it with --listen 0.0.0.0:{new URL(server).port}.</p>}
      {!token ? <><p>The new host needs the entropy binary and a join token. The token lets workers join for a day.</p><div class="btns"><Do first route="POST /v1/tokens" run={make}>Create a token</Do><button class="btn" onClick={close}>Close</button></div></>
        : <><p>Save the token on the new host. It is shown only once:</p><Command text={`(umask 077; echo '${token}' > worker.token)`} /><p>Then start the worker:</p><Command text={`entropy worker --server ${server} --token-file worker.token`} /><div class="btns"><button class="btn" onClick={close}>Done</button></div></>}
    </div></Dialog>
  );
}
