import { useEffect, useRef, useState } from "preact/hooks";
import type { Action, ActionPage, ActionStatsList, CommandList, DeadLetter, DeadLetterPage, ExecutorList, RuleReport, SuggestionList } from "./api.gen";
import { address, change, get, may, mine, Problem } from "./api";
import { Top } from "./frame";
import { parse } from "./json";
import { useData } from "./live";
import { withNames } from "./names";
import { ask, attempt, Bits, Dialog, Do, Empty, Failure, Guard, Loading, Mark, Section, State } from "./parts";
import { go, useRoute } from "./route";
import { ago, caller, count, hm, list, ms, Plain, readable, size, span, Spelled } from "./words";

const target = (e?: string) => withNames((e ?? "").replace(/^job:/, "job "));
const over = (s: string) => ["succeeded", "failed", "canceled"].includes(s);

export function Actions() {
  const { query } = useRoute(), view = query.get("state") ?? "", [making, make] = useState(false);
  const { data, error } = useData<ActionPage>(address("/v1/actions", { limit: 100, state: view, cursor: query.get("cursor") ?? "" }), 10_000);
  const pending = useData<ActionPage>("/v1/actions?state=awaiting_approval&limit=50").data, waits = (pending?.actions ?? []).toReversed();
  const letters = useData<DeadLetterPage>("/v1/dlq?limit=50").data, dead = letters?.letters ?? [];
  const hints = useData<SuggestionList>("/v1/entropy/suggestions?state=open&limit=20").data?.suggestions ?? [];
  const rules = useData<RuleReport>("/v1/entropy/rules", 60_000).data, executors = useData<ExecutorList>("/v1/executors").data?.executors ?? [];
  const actions = data?.actions ?? [], busy = actions.filter((a) => !over(a.state) && a.state !== "awaiting_approval").length;
  return (
    <>
      <Top title={!pending ? "Actions" : pending.next ? "Many actions await approval" : waits.length ? `${Spelled(waits.length)} ${waits.length === 1 ? "action awaits" : "actions await"} approval` : "No action awaits approval"}>
        {busy ? `${count(busy, "action is", "actions are")} in progress. ` : ""}{dead.length ? `${letters?.next ? "More than " : ""}${count(dead.length, "dead letter")} can be replayed.` : ""}
      </Top>
      {waits.map((a) => <Guard key={a.id}><Request a={a} /></Guard>)}
      <Section title="Recent actions" aside={<div class="chips">{[["", "All"], ["requested,accepted,started,retrying", "In progress"], ["failed", "Failed"]].map(([s, t]) => <button class="chip" aria-pressed={view === s} onClick={() => go(address("/ui/actions", { state: s }), true)}>{t}</button>)}<Do route="POST /v1/actions" run={() => make(true)}>Request an action</Do></div>}>
        {!data ? (error ? <Failure error={error} /> : <Loading />) : actions.length ? <>
          <table class="desk"><thead><tr><th>State</th><th>Command</th><th>Entity</th><th>Progress</th><th>Result</th><th>Requested by</th><th class="num">When</th></tr></thead><tbody>{actions.map((a) => <Row key={a.id} a={a} />)}</tbody></table>
          <ul class="rows cards phone">{actions.map((a) => <li key={a.id}><Mark of={a.state} /><b class="cut">{a.spec.command}</b><span class="soft">{hm(a.created_at)}</span><p>{list(status(a), target(a.entity_id))}<br /><Outcome a={a} /></p></li>)}</ul>
          {data.next && <p class="more"><a class="btn small" href={address("/ui/actions", { state: view, cursor: data.next })}>Older actions</a></p>}
        </> : <Empty title={view ? "No actions match" : "No actions yet"} command="entropy actions commands">An action is a command for an executor. List the commands:</Empty>}
      </Section>
      {dead.length > 0 && <section id="gave-up"><header><h2>Dead letters</h2></header><ul class="rows needs">{dead.map((d) => <Letter key={d.id} d={d} />)}</ul></section>}
      {may("GET /v1/executors") && <div class="cols">
        <Section class="c7" title="Suggestions from rules">
          <ul class="rows needs">{hints.map((s) => <li key={s.id}><Mark of="pending" /><div><h3>{s.command} for {target(s.target || s.entity)}<small>{list(s.rule, s.dry_run && "dry run")}</small></h3><p><Bits of={s.bits} /> {Plain(s.because || s.reason || "")}</p>{s.args != null && <p class="mono wraps">{JSON.stringify(s.args)}</p>}</div><div class="btns"><Do route="POST /v1/entropy/suggestions/{id}/accept" run={() => attempt(() => change(`/v1/entropy/suggestions/${s.id}/accept`), "requested")}>Accept</Do><Do route="POST /v1/entropy/suggestions/{id}/dismiss" run={() => attempt(() => change(`/v1/entropy/suggestions/${s.id}/dismiss`), "dismissed")}>Dismiss</Do></div></li>)}</ul>
          {hints.length === 20 && <p class="soft">Only the newest 20 are shown. List more with <code>entropy suggestions ls</code>.</p>}
          {!hints.length && <p class="soft">{rules?.rules?.length ? `No open suggestions from ${count(rules.rules.length, "rule")}.` : "There are no rules."}</p>}
        </Section>
        <Section class="c5" title="Executors"><ul class="rows">{executors.map((e) => <li class="two"><b class="cut">{e.name === "fabric" ? "control plane" : e.name}</b><span class={e.connected === false ? "heal" : "soft"}>{e.connected === false ? "disconnected" : e.running ? `${e.running} running` : "ready"}</span><p class="soft whole">{list(e.commands?.join(", "), e.failed ? count(e.failed, "failure") : "")}</p></li>)}</ul>{!executors.length && <p class="soft">None yet.</p>}</Section>
      </div>}
      <Guard><HeldBack rules={rules} /></Guard>
      {may("GET /v1/ledger/actions") && <Guard><ResponseTimes /></Guard>}
      {making && <Make close={() => make(false)} />}
    </>
  );
}

/** HeldBack lists the newest anomalies for which a safeguard kept a rule from firing. */
function HeldBack({ rules }: { rules?: RuleReport }) {
  const held = (rules?.rules ?? []).flatMap((r) => (r.held_back ?? []).map((h) => ({ rule: r.name, h }))).sort((a, b) => ms(b.h.at) - ms(a.h.at));
  if (!held.length) return null;
  return (
    <Section title="Held back by safeguards" aside={held.length > 20 && <span class="soft">the newest 20</span>}><div class="scroll" tabIndex={0}><table>
      <thead><tr><th>Anomaly</th><th>Rule</th><th>Safeguard</th><th class="num">When</th></tr></thead>
      <tbody>{held.slice(0, 20).map(({ rule, h }) => <tr><td>{list(h.entity, h.step, h.channel, h.case)}</td><td>{rule}</td><td>{h.reason}</td><td class="num soft">{hm(h.at)}</td></tr>)}</tbody>
    </table></div></Section>
  );
}

/** ResponseTimes shows how soon actions succeeded after their anomalies, and how soon those recovered. */
function ResponseTimes() {
  const all = (useData<ActionStatsList>("/v1/ledger/actions", 120_000).data?.actions ?? []).filter((s) => s.resolved);
  const mean = (seconds?: number | null) => (seconds == null ? "not yet" : span(seconds * 1000));
  if (!all.length) return null;
  return (
    <Section title="Response times" aside={<span class="soft">means, from the anomaly</span>}><div class="scroll" tabIndex={0}><table>
      <thead><tr><th>Command</th><th class="num">Until success (MTTR)</th><th class="num">Until recovery</th><th class="num">Recovered</th></tr></thead>
      <tbody>{all.map((s) => <tr><td>{list(s.command, s.tenant)}</td><td class="num">{mean(s.mttr_sec)}</td><td class="num">{mean(s.recovery_sec)}</td><td class="num soft">{s.recovered} of {s.resolved}</td></tr>)}</tbody>
    </table></div></Section>
  );
}

/** Arguments shows what an action would do. Every button that approves stands beside it. */
export function Arguments({ a }: { a: Action }) {
  const { args, on_failure: fallback } = a.spec, shown = (v: unknown) => (v == null || JSON.stringify(v) === "{}" ? "none" : JSON.stringify(v));
  return (
    <dl class="facts-list arguments">
      {a.entity_id && <><dt>Entity</dt><dd class="mono wraps">{target(a.entity_id)}</dd></>}<dt>Arguments</dt><dd class="mono wraps">{shown(args)}</dd>
      {fallback && <><dt>On failure</dt><dd class="mono wraps">{fallback.command} {shown(fallback.args)}</dd></>}{a.spec.dry_run && <><dt>Dry run</dt><dd>yes</dd></>}
      {a.result != null && <><dt>Result</dt><dd><pre class="well preview" tabIndex={0}>{JSON.stringify(a.result, null, 1)}</pre></dd></>}
    </dl>
  );
}

export function Decision({ a }: { a: Action }) {
  const say = (verb: string, done: string) => () => attempt(() => change(`${pathOf(a.id)}/${verb}`), done), route = "POST /v1/actions/{id}/{verb}";
  return mine(a) ? <><span class="soft">Another person must approve your request.</span><Do route={route} run={say("cancel", "canceled")}>Withdraw</Do></>
    : <><Do first route={route} run={say("approve", "approved")}>Approve</Do><Do route={route} run={say("reject", "rejected")}>Reject</Do></>;
}

const pathOf = (id: string) => `/v1/actions/${encodeURIComponent(id)}`;

/** useWhole reads an action with its arguments and its result, which a list leaves out. */
const useWhole = (id: string) => useData<Action>(pathOf(id)).data;

function Request({ a }: { a: Action }) {
  const left = ms(a.deadline) - Date.now(), all = ms(a.deadline) - ms(a.stored_at), whole = useWhole(a.id);
  return (
    <section class="ask" aria-label={`${a.spec.command} awaits approval, ${a.id}`}>
      <div><h2><Mark of="approve" />{a.spec.command}</h2>
        <dl><dt>Requested by</dt><dd title={a.principal}>{list(caller(a.principal), ago(a.created_at))}</dd>{a.causation_id && <><dt>Caused by</dt><dd class="mono wraps">{a.causation_id}</dd></>}{a.message && <><dt>Reason</dt><dd>{a.message}</dd></>}</dl>{whole && <Arguments a={whole} />}</div>
      <div><p>Expires in <b>{span(Math.max(0, left))}</b></p><div class="left"><i style={{ width: `${Math.max(0, Math.min(100, (left / all) * 100))}%` }} /></div><div class="btns">{whole && <Decision a={whole} />}</div></div>
    </section>
  );
}

function Details({ id }: { id: string }) {
  const whole = useWhole(id);
  return whole ? <Arguments a={whole} /> : null;
}

const came = (a: Action) => {
  const t = a.attempts?.at(-1), took = a.finished_at ? (a.started_at ? `took ${span(ms(a.finished_at) - ms(a.started_at))}` : `ended after ${span(ms(a.finished_at) - ms(a.created_at))}`) : "";
  if (a.state === "retrying") return list(t?.error, a.retry_at && `next attempt at ${hm(a.retry_at)}`);
  return list(readable(a.message), took);
};

const status = (a: Action) => list((a.status ?? a.state).replaceAll("_", " "), a.state === "retrying" && `${a.attempts?.at(-1)?.attempt ?? 1} of ${a.spec.retry?.max ?? 1}`);
const shownResult = 120; // characters

/** Outcome shows the data that an action returned, or else how it went. A result never changes, so it is read once, when it comes into view. */
function Outcome({ a }: { a: Action }) {
  const ref = useRef<HTMLSpanElement>(null), [result, set] = useState("");
  useEffect(() => {
    if (a.state !== "succeeded") return;
    const watch = new IntersectionObserver((all) => {
      if (!all.some((e) => e.isIntersecting)) return;
      watch.disconnect();
      get<Action>(pathOf(a.id)).then((whole) => set(whole.result == null ? "" : JSON.stringify(whole.result)), () => {}); // the row's details read it again
    });
    watch.observe(ref.current!);
    return () => watch.disconnect();
  }, [a.state]);
  return <span ref={ref} class={result ? "mono wraps" : ""}>{result.length > shownResult ? `${result.slice(0, shownResult)}…` : result || came(a)}</span>;
}

function Way({ a }: { a: Action }) {
  const at = { awaiting_approval: 0, requested: 0, accepted: 1, started: 2, retrying: 1 }[a.state] ?? 3, c = { started: "live", retrying: "heal", failed: "need", awaiting_approval: "need" }[a.state] ?? "";
  return <span class="way" role="img" aria-label={a.state}>{[0, 1, 2, 3].map((i) => <>{i > 0 && <i class={i > at ? "no" : ""} />}<span class={i > at ? "no" : i === at ? c : ""} /></>)}</span>;
}

function Row({ a }: { a: Action }) {
  const [open, set] = useState(false);
  return <>
    <tr data-id={a.id} onClick={() => set(!open)}><td><State of={a.state} word={status(a)} /></td><td><button class="link" aria-expanded={open}><b>{a.spec.command}</b></button></td><td class="cut">{target(a.entity_id)}</td><td><Way a={a} /></td><td class="soft"><Outcome a={a} /></td><td class="soft" title={a.principal}>{caller(a.principal)}</td><td class="num soft">{hm(a.created_at)}</td></tr>
    {open && <tr class="open"><td colSpan={7}><Details id={a.id} /><dl class="facts-list"><dt>ID</dt><dd class="mono">{a.id}</dd>{(a.attempts ?? []).map((t) => <><dt>Attempt {t.attempt}</dt><dd>{list(t.executor || "not accepted by an executor", t.outcome, t.error, t.duration_ms && span(t.duration_ms))}</dd></>)}{a.approver && <><dt>Decided by</dt><dd title={a.approver}>{caller(a.approver)}</dd></>}</dl>
      {!over(a.state) && <Do small route="POST /v1/actions/{id}/{verb}" run={() => attempt(() => change(`${pathOf(a.id)}/cancel`), "canceled")}>Cancel</Do>}</td></tr>}
  </>;
}

function Letter({ d }: { d: DeadLetter }) {
  const drop = async () => (await ask(`Drop ${d.command || "this message"}?`, "It cannot be replayed afterwards.", "Drop it")) && attempt(() => change(`/v1/dlq/${d.id}/drop`), "dropped");
  return <li><Mark of="failed" /><div><h3>{d.command || "A message that could not be read"}<small>{list(target(d.entity_id ?? ""), ago(d.at))}</small></h3><p>{Plain(d.message || d.reason)}{d.size ? `, ${size(d.size)}` : ""}</p>
    {d.action_id ? <Details id={d.action_id} /> : d.raw && <pre class="well preview" tabIndex={0}>{new TextDecoder().decode(Uint8Array.from(atob(d.raw), (c) => c.charCodeAt(0)))}</pre>}</div><div class="btns"><Do route="POST /v1/dlq/{id}/replay" run={() => attempt(() => change(`/v1/dlq/${d.id}/replay`), "replayed")}>Replay</Do><Do route="POST /v1/dlq/{id}/drop" run={drop}>Drop</Do></div></li>;
}

function parseArguments(args: string): unknown {
  try {
    return parse(args.trim() || "{}");
  } catch {
    throw new Problem(400, "the arguments are not valid JSON", 'write an object such as {"name": "Ada"}');
  }
}

function Make({ close }: { close: () => void }) {
  const commands = useData<CommandList>("/v1/commands").data?.commands ?? [], [command, setCommand] = useState(""), [on, setOn] = useState(""), [args, setArgs] = useState("{}");
  const chosen = commands.find((c) => c.name === command), [dry, setDry] = useState(false);
  const send = async (e: Event) => {
    e.preventDefault();
    const done = await attempt(async () => {
      const attrs = { command, args: parseArguments(args), ...(dry && { dry_run: true }) };
      return change("/v1/actions", { event_type: "action.requested", entity_id: on.trim() || undefined, attrs, schema: 1, source: { system: "console" } });
    }, "requested");
    if (done) close();
  };
  return (
    <Dialog label="Request an action" close={close} wide><form class="submit" onSubmit={send}><h3>Request an action</h3>
      <label>Command<input list="commands" required value={command} onInput={(e) => setCommand(e.currentTarget.value)} autoFocus /></label><datalist id="commands">{commands.map((c) => <option value={c.name}>{c.description}</option>)}</datalist>
      {chosen?.description && <p class="soft">{chosen.description}</p>}
      <label>Entity (optional)<input value={on} placeholder="as in job:ID or worker:lab-3" onInput={(e) => setOn(e.currentTarget.value)} /></label>
      <label>Arguments<textarea class="mono" rows={4} value={args} onInput={(e) => setArgs(e.currentTarget.value)} /></label>
      <label class="check"><input type="checkbox" checked={dry} onChange={(e) => setDry(e.currentTarget.checked)} /> Dry run: only report what it would do</label>
      {chosen?.args != null && <details><summary>Schema of the arguments</summary><pre class="well preview">{JSON.stringify(chosen.args, null, 1)}</pre></details>}
      <div class="btns"><button class="btn first change">Request it</button><button type="button" class="btn" onClick={close}>Close</button></div></form></Dialog>
  );
}
