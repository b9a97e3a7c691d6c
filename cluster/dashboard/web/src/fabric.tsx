import { useState } from "preact/hooks";
import type { BackupStatus, CreatedToken, JobPage, MemberList, Policy, QueuePolicy, Status, TenantList, TokenInfo, TokenList } from "./api.gen";
import { address, change, may, who } from "./api";
import { Top } from "./frame";
import { openStates } from "./jobfacts";
import { useData } from "./live";
import { useNeeds } from "./needs";
import { ask, attempt, Command, Do, Empty, Failure, Guard, Loading, Section, State } from "./parts";
import { jobPage, jobsPage } from "./route";
import { ago, caller, count, duration, hm, list, number, Plain, size, span } from "./words";

export function Fabric() {
  const { data: s, error } = useData<Status>("/v1/status", 10_000), members = useData<MemberList>("/v1/members", 15_000).data?.members ?? [], { concerns } = useNeeds();
  if (!s) return <><Top title="Cluster" />{error ? <Failure error={error} /> : <Loading />}</>;
  const alarms = s.alarms ?? [], rates = s.rates ?? {};
  return (
    <>
      <Top title={alarms.length ? `The control plane has ${count(alarms.length, "alarm")}` : "The control plane is healthy"}>Version {s.version}, up for {span(Date.now() - +new Date(s.started_at))}, since {hm(s.started_at)}.</Top>
      {alarms.length > 0 && <ul class="rows alarms">{concerns.filter((c) => c.kind === "alarm").map((c) => <li class="need" key={c.key}>{Plain(c.title)} {c.job && <a class="in-text" href={jobPage(c.job.id)}>See its job</a>}</li>)}</ul>}
      <div class="cols">
        <Section class="c6" title="Throughput"><table><thead><tr><th>Jobs</th><th class="num">Last minute</th><th class="num">5 minutes</th><th class="num">Hour</th></tr></thead><tbody>{(["submitted", "succeeded", "failed", "lost"] as const).map((k) => <tr><td>{k}</td>{["1m", "5m", "1h"].map((w) => <td class="num">{number(rates[w]?.[k] ?? 0)}</td>)}</tr>)}</tbody></table></Section>
        <Section class="c6" title="Storage and bus"><table><tbody>
          <tr><td>Journal</td><td>{s.read_only ? <State of="failed" word="the disk is full" /> : <State of="alive" word="writable" />}</td><td class="soft">{count(s.seq, "event")}</td></tr>
          {(s.relays ?? []).map((r) => <tr><td>Outbox to {r.sink}</td><td>{r.problem ? <State of="failed" word="blocked" /> : <State of="alive" word={r.lag ? `${count(r.lag, "event")} behind` : "up to date"} />}</td><td class="soft">{r.problem}</td></tr>)}
          {s.failover && <tr><td>Failover</td><td>{s.failover.ready ? <State of="alive" word={s.failover.witness ? "ready, automatic" : "ready, manual"} /> : <State of="failed" word="not ready" />}</td><td class="soft wraps">{s.failover.problem || list(`standby ${s.failover.standby}`, s.failover.witness && `witness ${s.failover.witness}`, s.failover.warning)}</td></tr>}
          {s.bus && <tr><td>NATS</td><td>{s.bus.connected ? <State of="alive" word="connected" /> : <State of="failed" word="not connected" />}</td><td class="soft wraps">{list(s.bus.address, s.bus.bytes && size(s.bus.bytes), s.bus.problem)}</td></tr>}
          {s.dead_items > 0 && <tr><td>External events</td><td><State of="failed" word={`${count(s.dead_items, "event")} rejected`} /></td><td class="mono">entropy ledger dead</td></tr>}
        </tbody></table></Section>
      </div>
      <Section title="Backups"><Backups b={s.backup} /></Section>
      <Guard><Queues status={s} /></Guard>
      {may("GET /v1/members") && <Section title="Network">{members.length > 0 && <div class="scroll" tabIndex={0}><table><thead><tr><th>Node</th><th>Role</th><th>State</th><th>Address</th><th class="num">Round trip</th><th class="num">Since</th><th>Version</th></tr></thead><tbody>{members.map((m) => <tr key={m.instance}><td><b>{m.name}</b></td><td>{m.role === "control" ? "control plane" : m.role}</td><td><State of={m.state === "failed" ? "away" : m.state} word={m.state} /></td><td class="mono">{m.address}</td><td class="num">{!m.self && m.rtt && span(duration(m.rtt))}</td><td class="num soft">{ago(m.since)}</td><td class="soft">{m.version}</td></tr>)}</tbody></table></div>}{!members.length && <p class="soft">Gossip is off; only leases detect lost workers.</p>}</Section>}
      <Guard><Tokens /></Guard>
    </>
  );
}

function Backups({ b }: { b: BackupStatus | null }) {
  if (!b) return <><p class="soft">No backup has been taken. To take one, run:</p><Command text="entropy backup --to LOCATION" /></>;
  const problems = [b.problem && `The last attempt, ${ago(b.tried_at)}, failed: ${b.problem}`, b.damage, b.damaged_files && `${count(b.damaged_files, "file")} of the data directory damaged or missing`, b.not_rotated && `Older backups were not removed: ${b.not_rotated}`];
  return (
    <dl class="facts-list">
      <dt>Last backup</dt><dd>{b.at ? <State of="succeeded" word={list(ago(b.at), size(b.bytes), b.verified_at ? "verified" : "not verified")} /> : <State of="failed" word="none has succeeded" />}</dd>
      <dt>Location</dt><dd class="mono wraps">{b.place}</dd>
      <dt>Schedule</dt><dd>{b.interval ? `every ${span(duration(b.interval))}` : "none"}</dd>
      {b.scrubbed_at && <><dt>Last full check</dt><dd>{ago(b.scrubbed_at)}</dd></>}
      {problems.map((text) => !!text && <><dt>Problem</dt><dd class="need wraps">{Plain(text)}</dd></>)}
    </dl>
  );
}

function Queues({ status }: { status: Status }) {
  const p = useData<Policy>("/v1/policy").data, tenants = useData<TenantList>("/v1/tenants").data?.tenants ?? [];
  // The policy names only the queues that have settings.
  const open = useData<JobPage>(address("/v1/jobs", { omit_env: true, state: openStates.join(), collapse: true, limit: 1000 }), 60_000).data;
  if (!p) return null;
  const queues = { default: undefined, ...Object.fromEntries(open?.jobs?.map((j) => [j.queue, undefined]) ?? []), ...p.queues } as Record<string, QueuePolicy | undefined>;
  const set = (name: string, paused: boolean) => () => attempt(() => change("/v1/policy", { policy: { ...p, queues: { ...p.queues, [name]: { ...p.queues?.[name], paused } } } }, "PUT"), paused ? "paused" : "resumed");
  return (
    <Section title="Queues and tenants" aside={<span class="soft">{count(status.jobs?.pending ?? 0, "job is", "jobs are")} pending in the cluster</span>}><table><thead><tr><th>Queue</th><th>State</th><th>Running limit</th><th><span class="sr">Change</span></th></tr></thead>
      <tbody>{Object.entries(queues).map(([n, q]) => <tr key={n}><td><a href={`/ui/jobs?queue=${encodeURIComponent(n)}`}>{n}</a></td><td>{q?.paused ? <State of="held" word={`paused${q.reason ? `: ${q.reason}` : ""}`} /> : <State of="running" word="open" />}</td><td>{q?.max_running || "none"}</td><td><div class="btns end"><Do small route="PUT /v1/policy" run={set(n, !q?.paused)}>{q?.paused ? "Resume" : "Pause"}</Do></div></td></tr>)}</tbody></table>
      {open?.next && <p class="soft">A queue without settings is listed only if one of the newest 1,000 unfinished jobs is in it.</p>}
      {tenants.length > 0 && <table class="more"><thead><tr><th>Tenant</th><th class="num">Running</th><th class="num">Queued</th><th class="num">Weight</th></tr></thead>
        <tbody>{tenants.map((t) => <tr key={t.name}><td class="wraps"><a href={jobsPage({ tenant: t.name })}>{t.name}</a></td><td class="num">{number(t.use.running)}</td><td class="num">{number(t.use.queued)}</td><td class="num">{t.weight || 1}</td></tr>)}</tbody></table>}
    </Section>
  );
}

function Tokens() {
  const tokens = useData<TokenList>(may("GET /v1/tokens") ? "/v1/tokens" : null, 60_000).data?.tokens ?? [], [made, set] = useState<CreatedToken>(), [role, setRole] = useState("user"), [name, setName] = useState("");
  const you = (t: { id: string; role: string; name?: string }) => (t.role === "person" ? t.name : t.id) === who()?.name;
  const revoke = (t: TokenInfo) => async () => (await ask("Revoke this token?", you(t) ? "You are signed in with it: you will be signed out." : "It stops working at once.", "Revoke")) && attempt(() => change(`/v1/tokens/${t.id}/revoke`), "revoked");
  const make = () => attempt(async () => set(await change<CreatedToken>("/v1/tokens", ["program", "join"].includes(role) ? { role: role === "join" ? role : "admin", note: name } : { role: "person", level: role, name })));
  if (!may("GET /v1/tokens")) return null;
  return (
    <Section title="Tokens">
      <div class="scroll" tabIndex={0}><table><thead><tr><th>Name</th><th>Role</th><th>State</th><th class="desk">Created</th><th class="num">Expires</th><th><span class="sr">Change</span></th></tr></thead><tbody>{tokens.map((t) => <tr key={t.id}><td class="wraps">{t.name || t.note || <span class="mono">{t.id}</span>}{you(t) && <span class="soft"> (you)</span>}</td><td>{t.level || t.role}</td><td><State of={t.state === "active" ? "alive" : "left"} word={t.state} /></td><td class="soft desk">{list(hm(t.created_at), t.created_by && `by ${caller(t.created_by)}`)}</td><td class="num soft">{t.expires_at ? hm(t.expires_at) : "never"}</td><td><div class="btns end">{t.state === "active" && <Do small route="POST /v1/tokens/{id}/revoke" run={revoke(t)}>Revoke</Do>}</div></td></tr>)}</tbody></table></div>
      {may("POST /v1/tokens") && <form class="filter" onSubmit={(e) => { e.preventDefault(); void make(); }}><select aria-label="Role" value={role} onChange={(e) => setRole(e.currentTarget.value)}>{[["user", "a user"], ["operator", "an operator"], ["viewer", "a viewer"], ["admin", "an admin"], ["program", "a program"], ["join", "new workers"]].map(([r, t]) => <option value={r}>{t}</option>)}</select><input aria-label="Name" placeholder="Name" value={name} onInput={(e) => setName(e.currentTarget.value)} /><button class="btn small change">Create a token</button></form>}
      {made && <Empty title="The new token">It is shown only now:<Command text={made.token} /></Empty>}
    </Section>
  );
}
