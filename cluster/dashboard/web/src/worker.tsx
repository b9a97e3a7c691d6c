// The page of one worker: its load, jobs, outages and failure rate.
import type { History, JobPage, WorkerHistory, WorkerInfo, WorkerList } from "./api.gen";
import { address, ownOnly } from "./api";
import { Top } from "./frame";
import { lasted, owner, title } from "./jobfacts";
import { useData } from "./live";
import { withNames } from "./names";
import { fateOf } from "./night";
import { Empty, Failure, Loading, Mark, Section, State } from "./parts";
import { rebooted } from "./reasons";
import { jobPage } from "./route";
import { ago, count, hm, list, ms, number, Plain, size, span } from "./words";
import { Controls, gpuOf, heldBy, holdersOf, Presence, reasonOf, remediesOf, runsOn, slotsOf, stateOf, stateWord } from "./workers";

const recent = 50; // rows of earlier jobs
const capability = /^(actors|console|nodes|secrets|signals|trees|entropy\.(batch|exec|here|locks|pools|reuse|time-limits))$/; // labels that every current worker has
const whose = () => (ownOnly() ? " of your tenant" : "");

export function OneWorker({ id }: { id: string }) {
  const { data, error } = useData<WorkerList>("/v1/workers", 10_000), history = useData<History>("/v1/history?since=24h", 60_000).data;
  const w = data?.workers?.find((x) => x.id === id), past = history?.workers?.find((x) => x.id === id);
  if (!w) return <><Top title={id} />{data ? <Empty title="No such worker">It may have been removed. <a href="/ui/workers">List the workers</a>.</Empty> : error ? <Failure error={error} /> : <Loading />}</>;
  return (
    <>
      <Top title={w.id} facts={<div class="facts"><span>host <b>{w.hostname}</b></span><span>version <b>{w.agent_version}</b></span>{Object.entries(w.labels ?? {}).filter(([k, v]) => v !== "yes" || !capability.test(k)).map(([k, v]) => <span class="wraps">{k}={v}</span>)}</div>}>
        <Mark of={stateOf(w)} /> {Plain(stateWord(w))}{w.reason && stateOf(w) !== "alive" && `: ${reasonOf(w)}`}.{w.state === "alive" && ` ${w.running} of ${count(slotsOf(w), "slot")} in use${ownOnly() ? ", by all tenants" : ""}.`}
      </Top>
      <div class="btns acts"><Controls w={w} /></div>
      {[...remediesOf(w), ...(w.warnings ?? [])].map((text) => <p class="banner heal">{Plain(text)}</p>)}
      {w.evacuation && <Section title={w.evacuation.done ? "Evacuation: done" : "Evacuation: in progress"}><ul class="rows">{w.evacuation.jobs?.map((e) => <li class="two"><a class="cut" href={jobPage(e.job_id)}>{withNames(e.job_id)}</a><span>{e.state}</span><p class="soft whole">{Plain(e.detail ?? "")}</p></li>)}</ul></Section>}
      <div class="cols">
        <Section class="c4" title="Load"><Load w={w} /></Section>
        <Section class="c4" title="Failure rate">{history ? <FailureRate past={past} /> : <Loading />}</Section>
        <Section class="c4" title="Outages">{history ? <Outages history={history} past={past} /> : <Loading />}</Section>
      </div>
      <Section title={`Current jobs${whose()}`}><Current id={id} /></Section>
      <Section title={`Earlier jobs${whose()}`}>{history && <Earlier id={id} past={past} />}</Section>
    </>
  );
}

function Load({ w }: { w: WorkerInfo }) {
  const l = w.load, mem = w.resources?.mem;
  if (!l || w.state !== "alive") return <p class="soft">{w.state === "alive" ? "The worker has not reported its load yet." : "Unknown while the worker is away."}</p>;
  return (
    <dl class="facts-list"><dt>CPU</dt><dd>{Math.round(l.cpu * 100)} % busy</dd><dt>Memory</dt><dd>{size(l.memory_used_bytes)}{mem ? ` of ${size(mem)}` : ""} in use</dd><dt>Disk</dt><dd>{size(l.disk_free_bytes)} free</dd>
      {w.devices?.map((d) => { const g = l.gpus?.find((x) => x.uuid === d.uuid); return <><dt>GPU {d.index}</dt><dd>{list(d.model, gpuOf(w, d)?.health, ...holdersOf(w, d).map(heldBy), g && `${Math.round(g.busy * 100)} % busy, ${size(g.memory_used_bytes)} in use`)}</dd></>; })}
      {w.last_heartbeat && <><dt>Reported</dt><dd>{ago(w.last_heartbeat)}</dd></>}</dl>
  );
}

function FailureRate({ past }: { past?: WorkerHistory }) {
  const done = (past?.stints ?? []).filter((s) => s.to), sum = (end?: string) => done.reduce((n, s) => n + (!end || s.end === end ? s.jobs : 0), 0), all = sum();
  if (!all) return <p class="soft">No attempt{whose()} has ended here in the last day.</p>;
  return <><p><b>{+((sum("failed") / all) * 100).toFixed(1)} %</b> failed</p><p class="soft">Of {count(all, "attempt")}{whose()} in the last day, {number(sum("failed"))} failed and {count(sum("lost"), "was", "were")} lost.</p></>;
}

function Outages({ history, past }: { history: History; past?: WorkerHistory }) {
  return <>
    <Presence history={history} past={past} />
    <ul class="rows">{past?.away?.toReversed().map((a) => <li class="two"><span>{hm(a.from)}{a.reason && <span class="soft">, {rebooted(a.reason) ? "rebooted" : a.reason}</span>}</span><span class={a.to ? "soft" : "heal"}>{a.to ? span(ms(a.to) - ms(a.from)) : "still away"}</span>{a.reason !== "left" && <p class="soft whole">{fateOf(a)}</p>}</li>)}</ul>
  </>;
}

function useCurrent(id: string) {
  const { data, error } = useData<JobPage>(address("/v1/jobs", { omit_env: true, state: "assigned,running,lost", limit: 1000 }), 10_000);
  return { data, error, jobs: (data?.jobs ?? []).filter((j) => runsOn(j, id)) };
}

function Current({ id }: { id: string }) {
  const { data, error, jobs } = useCurrent(id);
  if (!data) return error ? <Failure error={error} /> : <Loading />;
  return <>
    {jobs.length > 0 ? <div class="scroll"><table class="current"><thead><tr><th>State</th><th>Name</th><th>Owner</th><th class="num">Duration</th></tr></thead><tbody>{jobs.map((j) => <tr key={j.id}><td><State of={j.state} /></td><td class="wraps"><a href={jobPage(j.id)}>{title(j)}</a></td><td class="soft">{owner(j)}</td><td class="num">{span(lasted(j))}</td></tr>)}</tbody></table></div> : <p class="soft">None.</p>}
    {data.next && <p class="soft">Only the newest 1,000 running jobs of the cluster were searched.</p>}
  </>;
}

function Earlier({ id, past }: { id: string; past?: WorkerHistory }) {
  // A lost job that still waits for this worker is a current one.
  const waiting = new Map(useCurrent(id).jobs.filter((j) => j.state === "lost").map((j) => [j.id, ms(j.attempts?.at(-1)?.assigned_at)]));
  const all = (past?.stints ?? []).filter((s) => s.to && ms(s.to) < (waiting.get(s.job) ?? Infinity)).sort((a, b) => ms(b.to) - ms(a.to));
  if (!all.length) return <p class="soft">None in the last day.</p>;
  return <>
    <div class="scroll"><table><thead><tr><th>Outcome</th><th>Name</th><th class="num">Duration</th><th class="num">Ended</th></tr></thead>
      <tbody>{all.slice(0, recent).map((s) => <tr key={s.id}><td><State of={s.end ?? "canceled"} /></td><td class="wraps"><a class="in-text" href={jobPage(s.job)}>{s.name || withNames(s.job)}</a>{s.jobs > 1 && <span class="soft">, the last of {number(s.jobs)} short jobs in a row</span>}</td><td class="num">{span(ms(s.to) - ms(s.from))}</td><td class="num soft">{hm(s.to)}</td></tr>)}</tbody></table></div>
    {all.length > recent && <p class="soft">The newest {recent} of {number(all.length)} are listed.</p>}
  </>;
}
