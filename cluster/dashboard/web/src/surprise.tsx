import { useState } from "preact/hooks";
import type { Deviation, DeviationGroup, DeviationList, EntropyDueList, EntropyGraph, EntropySeries, EntropyStatus, JobPage } from "./api.gen";
import { address, change } from "./api";
import { Top } from "./frame";
import { lasted } from "./jobfacts";
import { useData } from "./live";
import { useNeeds } from "./needs";
import { Mute, Mutes } from "./mutes";
import { attempt, Bits, Do, Empty, Failure, Guard, Loading, Section, State, step, usePhone, useWidth } from "./parts";
import { aboutAnomalies } from "./reasons";
import { anomalyPage, go, jobPage, jobsPage, useRoute } from "./route";
import { caseName, jobOf, Timeline } from "./timeline";
import { count, hm, hour, list, ms, odds, Plain, span, Spelled } from "./words";

const cell = 30 * 60_000;
const name = (entity: string) => entity.replace(/^\w+:/, "");

interface Row { entity: string; step: string; cells: number[]; most: number }

/** heat spreads deviations over the half hours in which they showed. */
function heat(all: Deviation[], from: number, n: number): Row[] {
  const rows = new Map<string, Row>();
  for (const d of all) {
    const key = `${d.entity_id} ${d.step}`, row = rows.get(key) ?? { entity: d.entity_id, step: d.step, cells: Array(n).fill(0), most: 0 };
    rows.set(key, row);
    row.most = Math.max(row.most, d.bits);
    const a = Math.max(0, Math.floor((ms(d.window?.from || d.at) - from) / cell)), b = Math.min(n - 1, Math.floor(((d.open && !d.historical ? Date.now() : ms(d.ended_at || d.at)) - from) / cell));
    for (let i = a; i <= b; i++) row.cells[i] = Math.max(row.cells[i]!, d.bits);
  }
  return [...rows.values()].filter((r) => r.cells.some(Boolean)).sort((a, b) => b.most - a.most).slice(0, 12);
}

export function Surprise() {
  const { query } = useRoute(), status = useData<EntropyStatus>("/v1/entropy", 60_000), needs = useNeeds(), groups = needs.anomalies, phone = usePhone();
  const [since] = useState(() => Math.floor((Date.now() - 23 * cell) / cell) * cell);
  // bounded selects the alarms, as entropy surprise does
  const all = useData<DeviationList>(status.data ? "/v1/entropy/deviations?bounded=true&recent=true&limit=1000" : null, 60_000).data?.deviations ?? [];
  const open = groups.filter((d) => d.open && !d.muted).length, rows = heat(all, since, 24), first = groups[0], entity = query.get("entity") ?? first?.entity_id, one = query.get("step") ?? first?.step;
  if (status.error && !status.data) return <><Top title="Anomalies" /><Failure error={status.error} title="Anomalies are not available" /></>;
  if (!status.data || !needs.ready) return <><Top title="Anomalies" />{needs.error ? <Failure error={needs.error} /> : <Loading />}</>;
  const skip = phone ? 12 : 0, columns = [...Array(24).keys()].slice(skip), h = status.data.health, kinds = status.data.kinds?.map((k) => k.kind) ?? [], of = query.get("kind") ?? kinds.find((k) => entity?.startsWith(`${k}:`)) ?? kinds.find((k) => k === "jobs") ?? kinds[0];
  const id = query.has("entity") ? query.get("id") ?? undefined : first?.id, choose = (e: string, s: string) => go(anomalyPage(e, s)), unknown = needs.unchecked.find(aboutAnomalies);
  return (
    <>
      <Top title={unknown ? "Anomalies" : open ? `${Spelled(open)} open ${open === 1 ? "anomaly" : "anomalies"}` : "No open anomalies"}>
        {unknown ? Plain(unknown) : `Baselines are learned for ${count(h.series, "series", "series")} from ${count(h.events, "event")}.`}
      </Top>
      {entity && one && <Guard key={entity + one + id}><Series entity={entity} step={one} id={id} zone={status.data.zone || "UTC"} found={[...groups, ...all].find((d) => d.entity_id === entity && d.step === one)} muted={groups.some((g) => g.muted && g.members?.some((m) => m.entity_id === entity && m.step === one))} /></Guard>}
      {groups.length > 0 ? <Section title="Detected"><Detected groups={groups} entity={entity} step={one} id={id} /></Section>
        : !unknown && <Empty title="No anomalies detected">{h.tests === 0 ? "The analyzer is still learning: it compares each series with its own history." : "Series that deviate from their own history appear here. More bits mean a rarer deviation."}</Empty>}
      <Guard><Mutes /></Guard>
      {rows.length > 0 && (
        <Section title="The last 12 hours" aside={<div class="scale desk">{["normal", "5 bits", "7.5", "10: 1 in 1,000", "15", "20: 1 in a million"].map((t, i) => <span><i class={`b${i}`} />{t}</span>)}</div>}>
          {all.length === 1000 && <p class="soft">Only the newest 1,000 anomalies are drawn.</p>}
          <table class="heat"><thead><tr><th><span class="sr">Series</span></th>{columns.map((i) => <th>{(i - skip) % 4 === 0 && <span>{hour(since + i * cell)}</span>}</th>)}<th class="num">Peak</th></tr></thead>
            <tbody>{rows.map((r) => (
              <tr class={r.entity === entity && r.step === one ? "chosen" : ""}><th class="cut" title={r.entity}><button class="link cut" onClick={() => choose(r.entity, r.step)}>{r.entity}, {r.step}</button></th>
                {columns.map((i) => { const b = r.cells[i] ?? 0; return <td><span class={`cell b${step(b)}`} title={`${hour(since + i * cell)}: ${b ? `${b.toFixed(1)} bits` : "normal"}`}>{b >= 10 && !phone && Math.round(b)}</span></td>; })}
                <td class="num">{r.most.toFixed(1)}</td></tr>))}</tbody></table>
        </Section>
      )}
      <Guard><Due /></Guard>
      {of && kinds.includes(of) && <Guard><Order of={of} choose={(k) => go(address("/ui/anomalies", { ...Object.fromEntries(query), kind: k }), true)} kinds={kinds} /></Guard>}
    </>
  );
}

function Detected({ groups, entity, step: chosen, id }: { groups: DeviationGroup[]; entity?: string; step?: string; id?: string }) {
  const [all, showAll] = useState(false), few = 6;
  return <>
    <ul class="rows detected">{groups.slice(0, all ? undefined : few).map((d) => (
      <li class="two" key={d.id} data-id={d.id}><a class="cut" href={anomalyPage(d.entity_id, d.step, d.id)} aria-current={id ? d.id === id : d.entity_id === entity && d.step === chosen}>{d.entity_id}, {d.step}</a><Bits of={d.bits} />
        <p class="soft whole">{Plain(d.why?.[0] ?? d.channel)}. {Plain(list(d.muted ? "muted" : d.open ? "open" : "ended", `detected ${hm(d.first)}`, d.count > 1 && `${count(d.count, "alarm")} with the same cause`))}.</p><Others of={d} /></li>))}</ul>
    {!all && groups.length > few && <p class="more"><button class="btn small" onClick={() => showAll(true)}>Show {groups.length - few} more</button></p>}
  </>;
}

/** Others links to each further entity of a group, whose own chart shows its own cases. */
export function Others({ of }: { of: DeviationGroup }) {
  const [all, showAll] = useState(false), others = of.members?.slice(1) ?? [], few = 20;
  if (!others.length) return null;
  return <p class="soft whole wraps">Also in {others.slice(0, all ? undefined : few).map((m, i) => <>{i > 0 && ", "}<a class="in-text" href={anomalyPage(m.entity_id, m.step, m.id)}>{m.entity_id}</a>{m.overdue > 0 && ` (${m.overdue} overdue)`}</>)}
    {!all && others.length > few && <> <button class="btn small" onClick={() => showAll(true)}>Show {others.length - few} more</button></>}</p>;
}

function Series({ entity, step: s, id, zone, found, muted }: { entity: string; step: string; id?: string; zone: string; found?: Deviation; muted: boolean }) {
  const path = `/v1/entropy/series/${encodeURIComponent(entity)}/${encodeURIComponent(s)}`;
  const { data: x, error } = useData<EntropySeries>(address(path, { optional: true, timeline: true, deviation: id }), 60_000), t = x?.timeline, d = t?.deviation ?? found;
  const spread = (x?.buckets?.length ?? 0) > 0 && (!t || (t.shows === "durations" && t.open && x?.open)), examples = (t ? d?.examples : x?.examples) ?? [];
  return (
    <section class="ruled anomaly"><header><h2 class="wraps">{entity}, {s}{muted && <span class="soft"> (muted)</span>}</h2>{d && <span><Bits of={d.bits} /> <span class="soft">bits: {d.bits < 40 ? `once in ${odds(d.bits)} windows by chance` : "never by chance"}</span></span>}</header>
      <ul class="reasons">{(d?.why ?? x?.why ?? []).map((w) => <li>{Plain(w)}</li>)}</ul>
      {error && !x ? <p class="soft">{Plain(error.message)}.</p> : !x ? <Loading /> : <>
        {t && <Timeline of={t} analyzerZone={zone} />}
        <div class="cols">
          {spread && <div class="c7"><h3>Recent durations against the baseline</h3><Distribution x={x} /></div>}
          <div class="c5">
            {!d && !x.open && <p class="soft">{x.entity_id ? "No anomaly." : "The analyzer has no data for this series."}</p>}
            {!t && (x.outcomes?.length ?? 0) > 0 && <><h3>Usual outcomes</h3><ul class="shares">{x.outcomes!.slice(0, 6).map((o) => <li><span>{o.outcome}</span><i style={{ width: `${o.baseline * 100}%` }} /><span class="num soft">{(o.baseline * 100).toFixed(o.baseline < 0.1 ? 1 : 0)} %</span></li>)}</ul></>}
            {examples.length > 0 && !t?.waits?.length && <><h3>Examples</h3><p class="wraps">{examples.slice(0, 3).map((c, i) => <>{i > 0 && ", "}{jobOf(c) ? <a class="in-text" href={jobPage(jobOf(c)!)}>{caseName(c)}</a> : c}</>)}</p></>}
            {entity.startsWith("jobs:") && <p><a href={jobsPage({ name: name(entity) })}>All jobs of this name</a></p>}
            {x.open && spread && <ByHost entity={entity} />}
            <div class="btns more">{(d || x.open) && !muted && <Mute entity={entity} step={s} />}{x.open && <Do route="POST /v1/entropy/series/{entity}/{step}/adopt" run={() => attempt(() => change(`${path}/adopt`), x.channel === "silent" ? "retired" : "accepted as the new baseline")}>{x.channel === "silent" ? "Retire this source" : "Accept as the new baseline"}</Do>}</div>
          </div>
        </div></>}
    </section>
  );
}

/** ByHost splits how long the newest runs took by the host that they ran on. */
function ByHost({ entity }: { entity: string }) {
  const jobs = useData<JobPage>(entity.startsWith("jobs:") ? address("/v1/jobs", { omit_env: true, name: name(entity), state: "succeeded", limit: 200 }) : null, 60_000).data?.jobs ?? [], by = new Map<string, number[]>();
  for (const j of jobs) if (j.worker_id) by.set(j.worker_id, [...(by.get(j.worker_id) ?? []), lasted(j)]);
  const half = [...by].filter(([, all]) => all.length > 2).map(([host, all]) => [host, all.sort((a, b) => a - b)[all.length >> 1]!] as const).sort((a, b) => b[1] - a[1]).slice(0, 6);
  if (half.length < 2) return null;
  const [worst, next] = half as [(typeof half)[0], (typeof half)[0]], only = worst[1] > 1.7 * next[1];
  return <><h3>{only ? `Only on ${worst[0]}` : "By host"}</h3><ul class="shares">{half.map(([host, t]) => <li><span class="cut">{host}</span><i class={only && host === worst[0] ? "t-odd" : ""} style={{ width: `${(t / worst[1]) * 100}%` }} /><span class="num soft">{span(t)}</span></li>)}</ul></>;
}

/** Distribution draws what is normal as an outline, and what is now as a filling. */
function Distribution({ x }: { x: EntropySeries }) {
  const [ref, W] = useWidth(), b = x.buckets ?? [], h = 232, w = W / Math.max(1, b.length), top = Math.max(...b.flatMap((k) => [k.now, k.baseline]), 1e-9);
  const y = (v: number) => h - 26 - (v / top) * (h - 56), each = Math.max(1, Math.ceil(b.length / Math.max(2, W / 70)));
  const label = (t: string, at: number, v: number, color: string) => <text x={Math.max(70, Math.min(W - 70, at))} y={y(v) - 8} text-anchor="middle" class={color}>{t}</text>;
  const peak = (f: (k: (typeof b)[number]) => number) => b.reduce((m, k, i) => (f(k) > f(b[m]!) ? i : m), 0), p = peak((k) => k.baseline), q = peak((k) => k.now);
  return (
    <div ref={ref}>{W > 0 && b.length > 0 && (
      <svg width={W} height={h} role="img" aria-label={`The median is ${span(x.p50_ms)}; the baseline is ${span(x.baseline_p50_ms)}`}>
        {b.map((k, i) => k.now > 0 && <rect x={i * w + 1.5} y={y(k.now)} width={Math.max(1, w - 3)} height={h - 26 - y(k.now)} fill={`var(--${x.open ? "bits-3" : "live-2"})`} />)}
        <path d={`M0 ${h - 26}${b.map((k, i) => `V${y(k.baseline).toFixed(1)}H${((i + 1) * w).toFixed(1)}`).join("")}V${h - 26}`} fill="var(--thread)" fill-opacity=".2" stroke="var(--ink)" stroke-width="1.3" />
        <path d={`M0 ${h - 25.5}H${W}`} stroke="var(--edge)" />
        {b.map((k, i) => i % each === 0 && i > 0 && <g><path d={`M${i * w} ${h - 25}v4`} stroke="var(--edge)" /><text x={i * w} y={h - 8} text-anchor="middle">{span(k.from_ms)}</text></g>)}
        {label(`baseline, median ${span(x.baseline_p50_ms)}`, (p + 0.5) * w, b[p]!.baseline, "ink")}
        {Math.abs(p - q) * w > 90 && label(`now, median ${span(x.p50_ms)}`, (q + 0.5) * w, b[q]!.now, x.open ? "need-text" : "")}
      </svg>)}
    </div>
  );
}

function Due() {
  const due = useData<EntropyDueList>("/v1/entropy/due", 60_000).data?.due ?? [];
  if (!due.length) return null;
  return (
    <Section title="Expected events" aside={<span class="soft">{due.length > 20 && `the first 20 of ${due.length}, `}learned from earlier occurrences</span>}><div class="scroll" tabIndex={0}><table><thead><tr><th>Event</th><th>Due</th><th>Arrived</th><th>Usually</th></tr></thead>
      <tbody>{due.slice(0, 20).map((d) => <tr><td><a class="in-text" href={anomalyPage(d.entity_id, d.step)}>{d.entity_id}</a> <span class="soft">{d.step}</span></td><td>{hm(d.due_at)}</td>
        <td>{d.ran_at ? <State of="succeeded" word={hm(d.ran_at)} /> : d.status === "missing" || d.status === "late" ? <State of="failed" word={d.status} /> : <State of="scheduled" word="not yet" />}</td><td class="soft">between {hour(d.from)} and {hour(d.to)}, learned from {count(Math.round(d.n), "occurrence")}</td></tr>)}</tbody></table></div></Section>
  );
}

/** Order draws which step follows which, in columns by how far they are from the start. */
function Order({ of, kinds, choose }: { of: string; kinds: string[]; choose: (kind: string) => void }) {
  const g = useData<EntropyGraph>(`/v1/entropy/graph/${encodeURIComponent(of)}?nodes=24&edges=60&optional=true`, 120_000).data, [ref, W] = useWidth();
  const nodes = g?.nodes ?? [], edges = (g?.edges ?? []).filter((e) => e.from !== e.to), depth = new Map<string, number>();
  const start = nodes.find((n) => n.role === "start");
  if (start) depth.set(start.id, 0);
  for (let round = 0; round < nodes.length; round++) for (const e of edges) if (depth.has(e.from) && !depth.has(e.to) && e.p > 0.02) depth.set(e.to, depth.get(e.from)! + 1);
  const last = Math.max(1, ...depth.values());
  for (const n of nodes) if (n.role === "end" || !depth.has(n.id)) depth.set(n.id, n.role === "end" ? last + 1 : last);
  const columns = [...Array(last + 2).keys()].map((d) => nodes.filter((n) => depth.get(n.id) === d).sort((a, b) => b.count - a.count)), tallest = Math.max(1, ...columns.map((c) => c.length));
  const H = tallest * 46 + 10, bw = Math.min(132, W / (last + 2) - 18), at = new Map<string, [number, number]>();
  columns.forEach((c, i) => c.forEach((n, k) => at.set(n.id, [(i + 0.5) * (W / (last + 2)), ((k + 0.5) * H) / c.length])));
  return (
    <Section title="Order of steps" aside={<div class="chips">{[...new Set([...kinds, of])].slice(0, 8).map((k) => <button class="chip" aria-pressed={k === of} onClick={() => choose(k)}>{k}</button>)}</div>}>
      {g && !nodes.length && <p class="soft">No sequences of steps are known for {of}.</p>}
      <div ref={ref} class="desk">{W > 0 && nodes.length > 0 && <svg width={W} height={H} role="img" aria-label={`Which step of ${of} follows which`}>
        {edges.map((e) => { const a = at.get(e.from), b = at.get(e.to); if (!a || !b) return null; const back = b[0] <= a[0], x1 = a[0] + (back ? 0 : bw / 2), x2 = b[0] - (back ? 0 : bw / 2), bend = back ? 0 : (x2 - x1) / 2;
          return <path d={back ? `M${x1} ${a[1] + 12}C${x1} ${Math.max(a[1], b[1]) + 40} ${x2} ${Math.max(a[1], b[1]) + 40} ${x2} ${b[1] + 12}` : `M${x1} ${a[1]}C${x1 + bend} ${a[1]} ${x2 - bend} ${b[1]} ${x2} ${b[1]}`} fill="none" stroke={`var(--${e.bits >= 5 ? "bits-3" : "thread"})`} stroke-width={Math.max(0.7, Math.min(7, e.p * 7))} stroke-opacity=".7"><title>{`${(e.p * 100).toFixed(1)} %, ${count(e.count, "time")}${e.gap_median_ms ? `, median ${span(e.gap_median_ms)}` : ""}`}</title></path>; })}
        {nodes.map((n) => { const [x, y] = at.get(n.id)!; const edge = n.role === "start" || n.role === "end"; return <g><rect x={x - bw / 2} y={y - 13} width={bw} height="26" rx={edge ? 13 : 3} fill="var(--sheet)" stroke="var(--edge)" /><text class="ink" x={x} y={y + 4} text-anchor="middle">{edge ? n.role : n.step.length * 6.2 > bw - 8 ? n.step.slice(0, Math.floor(bw / 6.2) - 2) + "…" : n.step}<title>{`${n.step}, ${count(n.count, "time")}`}</title></text></g>; })}
      </svg>}</div>
      <ul class="phone soft">{edges.slice(0, 12).map((e) => <li>{nodes.find((n) => n.id === e.from)?.step} → {nodes.find((n) => n.id === e.to)?.step}: {(e.p * 100).toFixed(0)} %</li>)}</ul>
    </Section>
  );
}
