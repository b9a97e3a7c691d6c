import type { Attempt, BulkReply, EntropySeries, Explanation, History, Job, JobPage } from "./api.gen";
import { Actor } from "./actor";
import { address, change, job, may, Problem } from "./api";
import { ArrayOf } from "./array";
import { Edit } from "./edit";
import { Images, Results } from "./files";
import { Top, useKeys } from "./frame";
import { cancel, changeJob, ended, expected, hasStarted, lasted, lostOn, membersIn, owner, ownerFilter, runnerOf, stateOf, tallyText, title, took } from "./jobfacts";
import { useData, usePulse } from "./live";
import { Log } from "./log";
import { fileOf, nameOf, refOf, withNames } from "./names";
import { attempt, Beside, CopyButton, Do, Failure, Guard, Loading, Mark, Section, useWidth } from "./parts";
import { labeled } from "./reasons";
import { go, jobPage, jobsPage, workerPage } from "./route";
import { Specification } from "./specification";
import { useSubmit } from "./submit";
import { Contact, Tree } from "./tree";
import { Notices, Plots, progressOf, ResourceUsage } from "./usage";
import { usualOf } from "./usual";
import { ago, count, hm, hms, hour, ms, Plain, readable, size, span } from "./words";

export function OneJob({ id, note }: { id: string; note?: string }) {
  const { data: j, error } = useData<Job>(job(id), 10_000);
  const x = useData<Explanation>(j && !j.array && !ended(j.state) ? job(id, "/explain") : null, 10_000).data;
  const series = useData<EntropySeries>(j?.name ? `/v1/entropy/series/${encodeURIComponent("jobs:" + j.name)}/attempt?optional=true` : null, 300_000).data;
  const submit = useSubmit();
  usePulse(5000);
  useKeys({ r: { does: "run it again, with changes", run: () => j && !j.array && submit.open(j.spec) }, c: { does: "cancel it (asks first)", run: () => void (j && !ended(j.state) && cancel(j)) } });
  if (error && !j) return <><Top title="A job" /><Failure error={error} title="This job cannot be shown" /></>;
  if (!j) return <><Top title="A job" /><Loading /></>;
  const many = j.array, u = series && usualOf(series), name = title(j), over = ended(j.state), kind = runnerOf(j), ofKind = !!(kind ?? j.spec.named);
  const causes = (x?.causes ?? []).filter((c) => c.fix || c.text !== x?.summary); // the heading has the summary
  const priority = async () => {
    const p = prompt("Priority, from -100 to 100; higher runs first", String(j.priority));
    if (p !== null && p.trim() !== "") await attempt(() => changeJob(j, "prioritize", { priority: Number(p) }), "priority changed");
  };
  return (
    <>
      <Top title={name} facts={
        <div class="facts">
          <span class="wraps">job <b>{refOf(j)}</b></span>
          {j.tenant !== "default" && <a href={jobsPage({ tenant: j.tenant })}>tenant {j.tenant}</a>}<span>queue <b>{j.queue}</b></span><span>priority <b>{j.priority}</b></span>
          {Object.entries(j.labels ?? {}).map(([k, v]) => (k === "schedule" ? <a href={`/ui/schedules?name=${encodeURIComponent(v)}`}>schedule {v}</a> : <a href={jobsPage({ label: `${k}=${v}` })}>{k}={v}</a>))}
          {j.retry_of && <a href={jobPage(j.retry_of)}>{withNames(`retry of job ${j.retry_of}`)}</a>}{j.spec.array && <a href={jobPage(j.spec.array.of)}>{withNames(`member ${j.spec.array.index} of array ${j.spec.array.of}`)}</a>}
          {j.worker_id && <a href={workerPage(j.worker_id)}>worker {j.worker_id}</a>}{j.principal && <a href={jobsPage({ user: ownerFilter(j) })} title={j.principal}>by {owner(j)}</a>}
          {kind ? <a href={jobsPage({ tenant: j.tenant, label: `entropy.kind=${kind}` })}>runs the actors of kind {kind}</a> : j.spec.actor && <span>actor</span>}
          {j.spec.named && <a href={jobsPage({ tenant: j.tenant, name: `${j.spec.named.kind}/` })}>runners</a>}{j.parent && <a href={jobPage(j.parent)}>{withNames(`child of job ${j.parent}`)}</a>}
          <span title={j.id}><CopyButton text={j.id} small="Copy ID" /></span>
          {note && <span class="wraps" role="note" style={{ flexBasis: "100%" }}>{labeled(note)}.</span>}
        </div>}>
        <Mark of={x?.never ? "never" : stateOf(j)} /> {sentence(j, x, u)}{over && j.state !== "succeeded" && j.spec.array && <Retried id={j.id} />}
      </Top>
      <div class="btns acts">
        {over && !ofKind && !(many?.retries && j.state === "succeeded") && <Do first={j.state === "failed"} route="POST /v1/jobs/{id}/retry" run={() => attempt(async () => go(jobPage((await change<Job>(job(id, "/retry"))).id)))}>{many && j.state !== "succeeded" ? `Retry ${count(membersIn(many, ["failed", "canceled"]), "member")}` : "Run again"}</Do>}
        {j.spec.named && j.state === "canceled" && <Do route="POST /v1/jobs/{id}/retry" run={() => attempt(async () => go(jobPage((await change<Job>(job(id, "/retry"))).id)))}>Bring back</Do>}
        {over && !!j.checkpoints?.length && <Do route="POST /v1/bulk" run={() => resume(j)}>Resume from checkpoint</Do>}
        {over && !j.checkpoints?.length && resumable(j) && <Do route="POST /v1/bulk" run={() => resume(j)}>Resume with state and messages</Do>}
        {over && !j.checkpoints?.length && !resumable(j) && leftFiles(j) && <Do route="POST /v1/bulk" run={() => resume(j)}>Resume with its files</Do>}
        {may("POST /v1/jobs") && !many && !ofKind && <button class="btn change" onClick={() => submit.open(j.spec)}>{over ? "Run again with changes" : "Submit a copy"}</button>}
        {!over && <>{!ofKind && <Edit j={j} />}{!j.spec.named && <Do route="POST /v1/jobs/{id}/prioritize" run={priority}>Priority</Do>}
          {(j.held || !!j.actor?.held_since || !!many?.held) && <Do route="POST /v1/jobs/{id}/release" run={() => attempt(() => changeJob(j, "release"), "released")}>Release</Do>}
          {(many ? stateOf(j) !== "held" : !j.held) && <Do route="POST /v1/jobs/{id}/hold" run={() => attempt(() => changeJob(j, "hold"), "held")}>Hold</Do>}
          <Contact j={j} />
          <Do route="POST /v1/jobs/{id}/cancel" run={() => cancel(j)}>Cancel</Do></>}
      </div>
      {x && causes.length > 0 && j.state !== "running" && <section aria-label="Why it is not running"><ul class="rows why">{causes.map((c) => <li>{c.text !== x.summary && `${Plain(c.text)}. `}{c.fix && <><span class="soft">Next step:</span> <code class="mono">{withNames(c.fix)}</code></>}</li>)}</ul></section>}
      <Notices j={j} />
      <Guard><Actor j={j} /></Guard>
      <Guard>{many ? <ArrayOf j={j} m={many} /> : <One j={j} series={series} />}</Guard>
      <Guard><Tree j={j} /></Guard>
      <Guard><Around j={j} /></Guard>
    </>
  );
}

/** Retried names the latest run of a member, if that is another job. */
function Retried({ id }: { id: string }) {
  const retry = useData<{ job?: Job }>(address("/v1/resolve", { ref: id }), 10_000).data?.job;
  return retry && retry.id !== id ? <> It was retried as <a class="in-text" href={jobPage(retry.id)}>job {refOf(retry.spec.array ? { ...retry, number: null } : retry)}</a> ({stateOf(retry)}).</> : null;
}

/** hostsOf names the hosts of an attempt on several, in words. */
function hostsOf(a?: Attempt) {
  const m = a?.members?.map((x) => x.worker_id) ?? [];
  return m.length > 1 ? `${m.slice(0, -1).join(", ")} and ${m.at(-1)}` : undefined;
}

function sentence(j: Job, x?: Explanation, u?: { half: number }) {
  const a = j.attempts?.at(-1), lost = j.losses ? ` It was lost ${j.losses === 1 ? "once" : `${j.losses} times`} and restarted.` : "";
  const times = j.expected ? ` ${Plain(expected(j))}.` : "";
  if (j.array) return `An array of ${count(j.array.count, "job")}: ${tallyText(j.array)}${j.array.retries ? ", counting retries" : ""}.${j.stopped ? " It is held because too many members failed; edit it, then release it." : times}`;
  switch (j.state) {
    case "running":
      return `Running on ${hostsOf(a) ?? j.worker_id} since ${hm(a?.started_at)}${u && !times ? `, usually done at about ${hm(ms(a?.started_at) + u.half)}` : ""}.${times}${j.progress ? ` Progress: ${progressOf(j)}.` : ""}${lost}`;
    case "succeeded":
      return `Succeeded ${ago(j.finished_at)}, in ${span(took(j) ?? 0)}${j.worker_id ? ` on ${hostsOf(a) ?? j.worker_id}` : ""}.${lost}`;
    case "failed":
      return `Failed ${ago(j.finished_at)} ${hasStarted(j) ? `after ${count(j.attempt, "attempt")}` : "without starting"}: ${readable(j.message || j.reason)}.`;
    case "canceled":
      return `Canceled ${ago(j.finished_at)}${j.message ? `: ${readable(j.message)}` : ""}.`;
  }
  return Plain(x?.summary ?? stateOf(j).replace("_", " ")) + ".";
}

function One({ j, series }: { j: Job; series?: EntropySeries }) {
  const history = useData<History>("/v1/history?since=24h", 60_000).data, u = series && usualOf(series);
  const waits = waitsOf(j), last = j.checkpoints?.at(-1);
  const attempts = hasStarted(j) && <Section title="Attempts"><Life j={j} away={history?.control ?? []} usual={u?.half} /><Lens j={j} /></Section>;
  return (
    <>
      <Images j={j} />
      {j.state !== "failed" && attempts}
      <Plots j={j} />
      <div class="cols">
        <Section class="c8" title="Log"><Log j={j} /></Section>
        <div class="c4 side">
          <Results j={j} />
          {(last || j.checkpoint_refused) && <Section title="Checkpoints"><Checkpoints j={j} /></Section>}
          {waits.length > 0 && <Section title="Why it waited"><ul class="rows">{waits.map((w) => <li class="two"><span>{hms(w.from)}</span><b>{span(w.to - w.from)}</b><p class="soft whole">{w.why}</p></li>)}</ul></Section>}
          {u && <Section title="Usual duration"><Beside took={lasted(j)} usual={u} alive={j.state === "running"} width={260} /><p class="soft">{j.started_at && `${span(lasted(j))}${j.state === "running" ? " so far" : ""}. `}The median is {span(u.half)}, and 90% of its runs take {span(u.low)} to {span(u.high)}.</p></Section>}
          <ResourceUsage j={j} />
          <Specification j={j} />
        </div>
      </div>
      {j.state === "failed" && attempts}
    </>
  );
}

/** leftFiles reports whether an unsuccessful job may have left files in a copy of its submitter's directory. */
const leftFiles = (j: Job) => j.state !== "succeeded" && !j.files_deleted_at && !!j.spec.project && !!(j.spec.here ?? j.spec.batch);

const resumable = (j: Job) => j.state !== "succeeded" && !j.spec.named && !runnerOf(j) && !j.files_deleted_at && !!(j.actor?.saved || j.mailbox?.bytes);

/** resume runs a job again from its newest checkpoint or saved state, as entropy retry --resume does. */
const resume = (j: Job) => attempt(async () => {
  const item = (await change<BulkReply>("/v1/bulk", { verb: "retry", resume: true, ids: [j.id] })).items?.[0];
  if (!item?.new) throw new Problem(409, item?.error?.message ?? "the job was not retried", item?.error?.hint);
  go(jobPage(item.new));
});

function Checkpoints({ j }: { j: Job }) {
  return <>
    {j.checkpoint_refused && <p class="need">The last one was not saved: {j.checkpoint_refused}</p>}
    <ul class="rows">{j.checkpoints?.toReversed().map((c, i) => (
      <li class="two"><span>Checkpoint {c.seq} <span class="soft">{ago(c.at)}</span></span><a href={job(j.id, `/checkpoints/${c.manifest.sha256}`)} download={`${fileOf(j)}-checkpoint-${c.seq}.tar`} aria-label={`Download checkpoint ${c.seq}`}>Download</a>
        <p class="soft whole">{size(c.size)} in {count(c.files, "file")}, from {c.from ? "an earlier job" : `attempt ${c.attempt}`}.{i === 0 && j.state === "running" && ` A loss now costs ${span(Date.now() - ms(c.at))}.`}</p></li>))}</ul>
  </>;
}

/** waitsOf are the spans in which the job could have run and did not. */
function waitsOf(j: Job) {
  const out: { from: number; to: number; why: string }[] = [];
  let from = ms(j.eligible_at && j.attempts?.length === 1 ? j.eligible_at : j.created_at), before: Attempt | undefined;
  for (const a of j.attempts ?? []) {
    const to = ms(a.assigned_at);
    let why = a.waited ? Plain(a.waited) : "";
    if (before?.end === "lost") why = `${lostOn(before)} was lost: waited for its lease to expire and for another worker${a.waited ? `. ${Plain(a.waited)}` : ""}`;
    else if (before?.end === "failed") why ||= "Backoff after a failed attempt";
    if (to - from > 1000) out.push({ from, to, why: why || "Queued" });
    from = ms(a.silent_since || a.ended_at);
    before = a;
  }
  return out;
}

/** Life draws the whole life of a job: hosts down, time across. */
function Life({ j, away, usual }: { j: Job; away: { from: string; to: string | null }[]; usual?: number }) {
  const [ref, W] = useWidth();
  const ran = (j.attempts ?? []).filter((a) => a.started_at), now = j.finished_at ? ms(j.finished_at) : Date.now(), begin = ms(j.created_at);
  const running = ran.find((a) => !a.ended_at), due = running && usual ? ms(running.started_at) + usual : 0;
  const stop = Math.max(now, Math.min(due, now + (now - begin) * 0.6)) + Math.max(1000, (now - begin) * 0.03);
  const hosts = [...new Set(ran.flatMap((a) => (a.members?.length ? a.members.map((m) => m.worker_id) : [a.worker_id])))], waited = waitsOf(j)[0], gone = away.filter((a) => ms(a.to) > begin && ms(a.from) < now);
  const rows = [...(gone.length ? ["control plane"] : []), ...(waited ? ["queue"] : []), ...hosts], tiny = W < 600, left = tiny ? 0 : 110, pitch = tiny ? 46 : 34;
  const x = (t: number) => +(left + ((Math.max(begin, Math.min(stop, t)) - begin) / (stop - begin)) * (W - left - 48)).toFixed(1);
  const y = (row: string) => 30 + rows.indexOf(row) * pitch + (tiny ? 10 : 0), foot = 30 + (rows.length - 1) * pitch + (tiny ? 10 : 0) + 18;
  const step = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14_400, 43_200, 86_400].map((s) => s * 1000).find((s) => (stop - begin) / s < (tiny ? 4 : 11)) ?? 7 * 86_400_000;
  const ticks = [];
  for (let t = Math.ceil(begin / step) * step; t < stop; t += step) ticks.push(t);
  const bar = (row: string, a: number, b: number, color: string, w = 12) => <path d={`M${x(a)} ${y(row)}H${Math.max(x(a) + 1.5, x(b))}`} stroke={`var(--${color})`} stroke-width={w} />;
  return (
    <div ref={ref}>{W > 0 && (
      <svg width={W} height={foot + 18} role="img" aria-label={`It ran on ${hosts.join(j.spec.nodes ? ", " : ", then on ")}`}>
        {ticks.map((t) => <g><path d={`M${x(t)} 18V${foot}`} stroke="var(--line-2)" /><text x={x(t)} y="10" text-anchor="middle">{step < 60_000 ? hms(t) : hour(t)}</text></g>)}
        {rows.map((r) => <text class="ink host halo" x="0" y={tiny ? y(r) - 12 : y(r) + 4}>{r.length > 16 ? r.slice(0, 15) + "…" : r}</text>)}
        {gone.length > 0 && bar("control plane", begin, now, "thread", 4)}
        {gone.map((a) => <g><path d={`M${x(ms(a.from))} ${y("control plane") - 7}v14M${Math.max(x(ms(a.from)) + 5, x(ms(a.to)))} ${y("control plane") - 7}v14`} stroke="var(--heal)" stroke-width="1.8" /><text class="halo" x={x(ms(a.to)) + 10} y={y("control plane") - 7}>away for {span(ms(a.to) - ms(a.from))}</text></g>)}
        {waited && <g><path d={`M${x(waited.from)} ${y("queue")}H${x(waited.to)}`} stroke="var(--ink-2)" stroke-width="2" stroke-dasharray="3 3" /><text class="halo" x={x(waited.to) + 8} y={y("queue") + 4}>waited {span(waited.to - waited.from)}</text></g>}
        {ran.map((a, i) => {
          const from = ms(a.started_at), to = a.ended_at ? ms(a.ended_at) : now, next = ran[i + 1], torn = a.end === "lost" || a.end === "preempted";
          return <g>
            {bar(a.worker_id, from, to, !a.ended_at ? "live" : a.end === "failed" ? "need" : "thread")}
            {a.members?.slice(1).map((m) => bar(m.worker_id, from, m.ended_at ? ms(m.ended_at) : to, !m.ended_at && !a.ended_at ? "live" : m.end === "failed" ? "need" : m.end === "lost" ? "heal" : "thread"))}
            {torn && next && <><path d={`M${x(to)} ${y(lostOn(a))}C${x(to) + 26} ${y(lostOn(a))} ${x(ms(next.started_at)) + 26} ${y(next.worker_id) - 12} ${x(ms(next.started_at)) + 4} ${y(next.worker_id) - 6}`} fill="none" stroke="var(--heal)" stroke-width="2" /><circle cx={x(to)} cy={y(lostOn(a))} r="4" fill="var(--heal)" /></>}
            {a.end && a.end !== "succeeded" && x(to) < W - 160 && <text class={`halo ${torn ? "heal-text" : a.end === "failed" ? "need-text" : ""}`} x={x(to) + (torn ? 24 : 8)} y={y(lostOn(a)) + (i % 2 ? 16 : 4)}>{a.end === "lost" ? `lost at ${hour(a.silent_since || a.ended_at)}` : a.end === "preempted" && (next?.members?.length ?? 0) > (a.members?.length ?? 0) ? "grew" : a.end}</text>}
          </g>;
        })}
        {running && due > now && <path d={`M${x(now)} ${y(running.worker_id)}H${x(due)}`} stroke="var(--live)" stroke-width="12" opacity=".22"><title>usually done at about {hm(due)}</title></path>}
        {(j.checkpoints ?? []).map((c) => { const a = ran.find((r) => r.number === c.attempt); return a && <path d={`M${x(ms(c.at))} ${y(a.worker_id) - 4}l4 4-4 4-4-4z`} fill="var(--sheet)"><title>checkpoint {c.seq}, {hms(c.at)}</title></path>; })}
        {running && <><path d={`M${x(now)} 18V${foot}`} stroke="var(--ink)" /><text class="ink" x={x(now)} y={foot + 14} text-anchor="middle">now</text></>}
      </svg>)}
    </div>
  );
}

/** Lens shows the seconds between two hosts. */
function Lens({ j }: { j: Job }) {
  const ran = (j.attempts ?? []).filter((a) => a.started_at), i = ran.findLastIndex((a, k) => a.end === "lost" && !!ran[k + 1]);
  const [ref, W] = useWidth();
  if (i < 0) return null;
  const a = ran[i]!, b = ran[i + 1]!, heard = ms(a.silent_since || a.ended_at), ended = ms(a.ended_at), given = ms(b.assigned_at), again = ms(b.started_at);
  const gap = again - heard, from = heard - gap * 0.25, all = gap * 1.6, x = (t: number) => 4 + ((t - from) / all) * (W - 8);
  const at = (t: number) => hms(t).slice(W < 900 ? 5 : 0); // a narrow figure has room only for the seconds
  const marks: [number, string, number, boolean?][] = [[heard, `${at(heard)} ${lostOn(a)} last responds`, 0], [ended, `${at(ended)} its lease expires`, 1, true], [given, `${at(given)} assigned to ${b.worker_id}`, 1], [again, `${at(again)} restarts`, 0]];
  return (
    <figure class="lens" ref={ref}><h3>The {span(gap)} interruption at {hour(heard)}</h3><p class="soft">The job was reassigned automatically.</p>
      {W > 0 && <svg width={W - 32} height="56" role="img" aria-label={marks.map((m) => m[1]).join(", ")}>
        <path d={`M${x(from)} 12H${x(heard)}`} stroke="var(--thread)" stroke-width="10" /><path d={`M${x(heard)} 12H${x(ended)}`} stroke="var(--heal)" stroke-width="2" stroke-dasharray="3 3" /><path d={`M${x(ended)} 12H${x(again)}`} stroke="var(--ink-2)" stroke-width="2" stroke-dasharray="1 3" /><path d={`M${x(again)} 12H${x(from + all) - 32}`} stroke="var(--live)" stroke-width="10" />
        {marks.map(([t, text, row, before]) => <><path d={`M${x(t)} 4V${22 + row * 17}`} stroke="var(--ink-2)" /><text class="ink" x={x(t) + (before ? -5 : 5)} y={30 + row * 17} text-anchor={before ? "end" : "start"}>{text}</text></>)}
      </svg>}
    </figure>
  );
}

/** Around draws what the job waits for, and what waits for it. */
function Around({ j }: { j: Job }) {
  const after = j.spec.after ?? [], of = j.spec.array?.of;
  const found = useData<JobPage>(address("/v1/jobs", { omit_env: true, search: j.id, collapse: true, limit: 20 }), 30_000).data?.jobs ?? [];
  const next = found.filter((k) => k.spec.after?.some((d) => d.job === j.id || d.job === of));
  if (!after.length && !next.length) return null;
  return (
    <Section title="Dependencies"><div class="flow">
      <ul>{after.slice(0, 12).map((d) => <Neighbor id={d.job} key={d.job} />)}{after.length > 12 && <li class="soft">and {after.length - 12} more</li>}</ul>
      {after.length > 0 && <span aria-hidden="true">→</span>}<b class="node"><Mark of={stateOf(j)} />{j.name || "this job"}</b>{next.length > 0 && <span aria-hidden="true">→</span>}
      <ul>{next.slice(0, 12).map((k) => <li key={k.id}><a class="node" href={jobPage(k.id)}><Mark of={stateOf(k)} />{nameOf(k)}</a></li>)}{(next.length > 12 || found.length === 20) && <li><a class="in-text" href={address("/ui/jobs", { search: j.id })}>Search for more</a></li>}</ul>
    </div></Section>
  );
}

function Neighbor({ id }: { id: string }) {
  const k = useData<Job>(job(id)).data;
  return <li><a class="node" href={jobPage(id)}><Mark of={k ? stateOf(k) : "pending"} />{k ? nameOf(k) : id}</a></li>;
}
