import { useState } from "preact/hooks";
import type { Action, Concern, DeviationGroup, EntropyStatus, History, Job, JobPage, Status, WaitingList } from "./api.gen";
import { change, job, may, ownOnly } from "./api";
import { Arguments, Decision } from "./actions";
import { Skip } from "./actor";
import { changesOf } from "./changes";
import { Top } from "./frame";
import { cancel, ended, hasStarted, runnerOf } from "./jobfacts";
import { useData } from "./live";
import { fileOf, nameOf, refOf, withNames } from "./names";
import { useNeeds } from "./needs";
import { Night, since, stories } from "./night";
import { attempt, Bits, Do, Empty, Failure, Guard, Loading, Mark, Section } from "./parts";
import { anomalyPage, jobPage, jobsPage, workerPage } from "./route";
import { useSubmit } from "./submit";
import { Others } from "./surprise";
import { ago, count, hour, list, ms, number, Plain, size, span, Spelled } from "./words";

const folded = 8; // concerns that are shown before "Show all"

export function Overview() {
  const n = useNeeds(), s = useData<Status>("/v1/status").data, [all, showAll] = useState(false);
  if (!n.ready && !n.error) return <><Top title="Overview" /><Loading /></>;
  const jobs = s?.jobs ?? {}, waits = (jobs.pending ?? 0) + (jobs.scheduled ?? 0) + (jobs.retrying ?? 0) + (jobs.lost ?? 0), hourly = s?.rates?.["1h"];
  const title = n.total ? `${Spelled(n.total)} ${n.total === 1 ? "problem needs" : "problems need"} attention` : n.error || n.unchecked.length ? "Not everything could be checked" : "Nothing needs attention";
  return (
    <>
      <Top title={title}>{s && `${ownOnly() ? "In the whole cluster: " : ""}${count(jobs.running ?? 0, "job")} running on ${count(s.workers?.alive ?? 0, "worker")}, ${number(waits)} waiting. In the last hour, ${number(hourly?.succeeded ?? 0)} succeeded and ${number(hourly?.failed ?? 0)} failed.`}</Top>
      {n.error && !n.ready && <Failure error={n.error} title="The list of problems is not available" />}
      {n.unchecked.map((why) => <p class="banner heal" role="status">{Plain(why)}</p>)}
      {n.total > 0 && <section aria-label="Problems">
        <ul class="rows needs">{n.concerns.slice(0, all ? undefined : folded).map((c) => <li key={c.key} data-key={c.key}><Guard><Item c={c} /></Guard></li>)}</ul>
        {!all && n.concerns.length > folded ? <p class="more"><button class="btn small" onClick={() => showAll(true)}>Show all {number(n.total)}</button></p> : n.omitted > 0 && <p class="soft">and {number(n.omitted)} more</p>}
      </section>}
      {s && !Object.values(jobs).some((v) => v > 0) && <Empty title="No jobs yet" command="entropy submit -- echo hello">A job is a command. This one says hello:</Empty>}
      <Guard><Timeline odd={n.anomalies} /></Guard>
      <div class="cols">
        {may("GET /v1/entropy") && <Section class="c4" title="Anomalies" aside={<a href="/ui/anomalies">All</a>}><Anomalies groups={n.anomalies} /></Section>}
        <Section class="c4" title="New results" aside={<a href={jobsPage({ state: "succeeded" })}>All</a>}><Results /></Section>
        {may("GET /v1/waiting") && <Section class="c4" title={waits ? `Why ${count(waits, "job is", "jobs are")} waiting` : "No job is waiting"} aside={waits > 0 && <a href={jobsPage({ state: "pending,scheduled,retrying,lost" })}>All</a>}><Waits lost={jobs.lost ?? 0} /></Section>}
      </div>
    </>
  );
}

function Timeline({ odd }: { odd: DeviationGroup[] }) {
  const history = useData<History>("/v1/history?since=12h", 60_000).data, phi = useData<EntropyStatus>("/v1/entropy", 60_000).data;
  if (!history?.workers?.some((w) => w.stints?.length)) return null;
  const told = stories(history);
  return (
    <Section title={ms(history.to) - since(history) < 11.5 * 3_600_000 ? `Since ${hour(since(history))}` : "The last 12 hours"} aside={<div class="key"><span><i class="t-thread" />finished</span><span><i class="t-live" />running</span><span><i class="t-need" />failed</span><span><i class="t-heal" />lost</span><span><i class="t-odd" />anomalous</span></div>}>
      <Night history={history} odd={odd} phi={phi} />
      {told.length > 0 && <ol class="story">{told.map((t) => <li key={t.host + t.at}><h3>{t.title} <span class="soft">{hour(t.at)}</span></h3><p class="soft">{t.text}</p></li>)}</ol>}
    </Section>
  );
}

function Anomalies({ groups }: { groups: DeviationGroup[] }) {
  if (!groups.length) return <p class="soft">None detected.</p>;
  return <ul class="rows">{groups.slice(0, 5).map((d) => <li class="two" key={d.id}><a class="cut" href={anomalyPage(d.entity_id, d.step, d.id)}>{d.entity_id}, {d.step}</a><Bits of={d.bits} /><p class="soft whole">{Plain(d.why?.[0] ?? d.channel)}{d.muted ? " (muted)" : !d.open && " (ended)"}</p><Others of={d} /></li>)}</ul>;
}

function Results() {
  const left = (useData<JobPage>("/v1/jobs?omit_env=true&state=succeeded&limit=100").data?.jobs ?? []).filter((j) => j.artifacts?.length || changesOf(j));
  const results = left.filter((j, i) => left.findIndex((k) => k.name === j.name) === i).slice(0, 5);
  return results.length ? <ul class="rows">{results.map((j) => <Result key={j.id} j={j} />)}</ul> : <p class="soft">No recent job has kept any files.</p>;
}

function Result({ j }: { j: Job }) {
  const changes = !j.artifacts?.length && changesOf(j);
  if (changes) return <li class="two"><div class="cut"><a href={jobPage(j.id)}>{nameOf(j)}</a> <span class="soft">{ago(j.finished_at)}</span></div><code class="mono">entropy {j.spec.batch && "slurm "}fetch {refOf(j)}</code><p class="soft cut">{count(changes.files ?? 0, "changed file")}</p><span class="soft num">{size(changes.size ?? 0)}</span></li>;
  const files = j.artifacts ?? [], total = files.reduce((n, f) => n + f.size, 0), one = files.length === 1 ? files[0] : undefined;
  const from = one ? job(j.id, "/artifacts/" + one.name.split("/").map(encodeURIComponent).join("/")) : job(j.id, "/artifacts.tar");
  return <li class="two"><div class="cut"><a href={jobPage(j.id)}>{nameOf(j)}</a> <span class="soft">{ago(j.finished_at)}</span></div><a href={from} download={one ? one.name.split("/").pop() : `${fileOf(j)}.tar`} aria-label={`Download the results of ${nameOf(j)}`}>Download</a><p class="soft cut">{files.length > 2 ? `${files.length} files` : files.map((f) => f.name).join(", ")}</p><span class="soft num">{size(total)}</span></li>;
}

const reasons = 6; // of waiting that get a row

function Waits({ lost }: { lost: number }) {
  const waiting = useData<WaitingList>("/v1/waiting").data?.waiting ?? [], others = waiting.slice(reasons).reduce((n, w) => n + w.jobs, 0);
  const more = (n: number, text: string) => n > 0 && <li class="numbered"><b>{number(n)}</b><div>{text}</div></li>;
  return <ul class="rows">{waiting.slice(0, reasons).map((w) => <li class="numbered"><b class={w.never ? "need" : ""}>{number(w.jobs)}</b><div>{Plain(w.text || "waiting for the next free worker")}<p class="soft">{list(w.never && "no current worker can run this", w.oldest && `the oldest for ${span(Date.now() - ms(w.oldest))}`)}</p></div></li>)}{more(lost, "Waiting for a lost worker to return")}{more(others, "Waiting for other reasons")}</ul>;
}

const marks: Record<string, string> = { approval: "approve", never: "never", worker: "away", stuck: "lost", idle: "held", gpu: "quarantined", anomaly: "approve" };

function Item({ c }: { c: Concern }) {
  const j = c.job, action = useData<Action>(c.action ? `/v1/actions/${encodeURIComponent(c.action)}` : null).data;
  const [title = "", advice] = c.kind === "alarm" ? c.title.split(/; (.*)/s) : [c.title]; // an alarm is one long line
  const detail = advice || c.detail || (j && !j.array && (j.message || j.reason)), mine = ownOnly();
  return <>
    <Mark of={marks[c.kind] ?? "failed"} />
    <div class="wraps"><h3>{j && c.kind !== "alarm" ? withNames(title) : Plain(title)}<small>{list(j && !mine && j.tenant !== "default" && j.tenant, c.at && ago(c.at))}</small></h3>{detail && <p>{Plain(detail)}</p>}{action && <Arguments a={action} />}</div>
    <div class="btns">
      {action ? <Decision a={action} /> : <Remedy c={c} />}
      {c.dismissible && <Do plain route="POST /v1/attention/dismiss" title="Hide it for all users until it happens again" run={() => attempt(() => change("/v1/attention/dismiss", { key: c.key, at: c.at }), "dismissed")}>Dismiss</Do>}
    </div>
  </>;
}

/** Remedy is the buttons that lead to the cause of a concern, or end it. */
function Remedy({ c }: { c: Concern }) {
  const j = c.job, submit = useSubmit(), single = c.count === 1 && !j?.spec.array, link = (href: string, text: string) => <a class="btn" href={href}>{text}</a>;
  if (j && c.kind === "failed") {
    const retry = ended(j.state) && (j.array || single) && <Do route="POST /v1/jobs/{id}/retry" run={() => attempt(() => change(job(j.id, "/retry")), "retried")}>Retry</Do>;
    return <>{retry}{j.array ? link(jobPage(j.id), "See the causes") : single ? link(jobPage(j.id), hasStarted(j) ? "Read the log" : "See the job") : link(jobsPage({ state: "failed", tenant: j.tenant, since: "24h", ...(j.name ? { name: j.name } : j.labels?.schedule && { label: `schedule=${j.labels.schedule}` }) }), "List them")}</>;
  }
  if (j && c.kind === "alarm") return <><Skip j={j} />{link(jobPage(j.id), runnerOf(j) ? "See the runner" : "See the actor")}</>;
  if (j && c.kind === "never" && single) return <>{may("POST /v1/jobs") && <button class="btn change" onClick={() => submit.open(j.spec, j.id)}>Change it</button>}<Do route="POST /v1/jobs/{id}/cancel" run={() => cancel(j)}>Cancel it</Do></>;
  if (j) return link(jobPage(j.id), single ? "See the job" : "See an example");
  if (c.worker && c.device) return <Do route="POST /v1/workers/{name}/{mode}" run={() => attempt(() => change(`/v1/workers/${encodeURIComponent(c.worker ?? "")}/resume`, { device: c.device }), "resumed")}>Resume it</Do>;
  if (c.worker) return link(workerPage(c.worker), "See the worker");
  if (c.entity) return link(anomalyPage(c.entity, c.step ?? ""), "See the anomaly");
  return c.kind === "alarm" ? link("/ui/cluster", "See the cluster") : link("/ui/actions", "See the actions");
}
