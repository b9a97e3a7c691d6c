// Facts about a job that several pages show.
import type { ArraySummary, Attempt, Job, Resolved } from "./api.gen";
import { address, change, job } from "./api";
import { useData } from "./live";
import { nameOf } from "./names";
import { ask, attempt } from "./parts";
import { caller, count, duration, hm, line, ms, number, span } from "./words";

export const openStates = ["scheduled", "pending", "assigned", "running", "lost", "retrying"];
export const ended = (s: string) => ["succeeded", "failed", "canceled"].includes(s);

/** lostOn is the host that an attempt was lost with. */
export const lostOn = (a: Attempt) => a.members?.find((m) => m.end === "lost")?.worker_id ?? a.worker_id;

export const title = (j: Job) => j.name || j.handler || line(j.command ?? []) || nameOf(j);
export const owner = (j: Job) => caller(j.principal);
/** ownerFilter is the value of the user filter that selects the jobs of this job's owner. */
export const ownerFilter = (j: Job) => (j.principal ?? "").replace(/^person:/, "");

/** runnerOf is the kind of named actors whose turns a job runs; undefined for other jobs. */
export const runnerOf = (j: Job) => (j.id.startsWith("runner-") ? j.name?.match(/^(.+)\/$/)?.[1] : undefined);

/** hasStarted reports whether any attempt started. Only then does the job have a log. */
export const hasStarted = (j: Job) => !!j.attempts?.some((a) => a.started_at);

/** membersIn counts the members of an array that are in one of the states. */
export const membersIn = (m: ArraySummary, states: string[]) => states.reduce((n, s) => n + (m.states?.[s] ?? 0), 0);

/** stateOf is the state that a job is shown in, in every view. An array is held if all its unfinished members are. */
export const stateOf = (j: Job) => (!ended(j.state) && (j.array ? j.array.held === membersIn(j.array, openStates) : j.held || (!!j.actor?.held_since && j.state !== "running")) ? "held" : j.state);

/** changeJob applies a verb to a job, or to an array and its retries. */
export const changeJob = (j: Job, verb: string, body = {}) => change(job(j.id, `/${verb}`), body);

/** paramsOf formats the values of an array member, as in "lr=0.1 seed=3". */
export function paramsOf(j: Job): string {
  const env = j.spec.env ?? {};
  return (env.ENTROPY_PARAMS ?? "").split(" ").filter((name) => Object.hasOwn(env, name)).map((name) => `${name}=${line([env[name]!])}`).join(" ");
}

/** isNumber reports whether a text is a job's number, as in 17 or #17. Eight digits may be a shortened ID or a date. */
export const isNumber = (text: string) => /^(#\d+|[1-9]\d{0,6})$/.test(text);

/** useNumbered finds the job that a text such as 17 names, or the member of an array that 3.7 or sweep.7 names. */
export function useNumbered(text: string): Job | undefined {
  const numbered = isNumber(text), asked = numbered || /^#?\w[\w.-]*[._]\d+$/.test(text);
  const j = useData<Resolved>(asked ? address("/v1/resolve", { ref: text, optional: true }) : null).data?.job;
  return numbered || (j?.spec.array && j.id !== text) ? j : undefined; // a search finds an ID itself
}

/** took is the time from a job's first start to when it last ran, in ms; undefined if it has not started.
 * An array counts from its submission. The server sorts by the same rule. */
export function took(j: Job): number | undefined {
  const start = j.array ? membersIn(j.array, ["running", "succeeded", "failed"]) > 0 && j.created_at : j.started_at;
  const a = j.state === "running" ? undefined : j.attempts?.at(-1), end = j.finished_at || a?.silent_since || a?.ended_at || a?.assigned_at;
  return start ? Math.max(0, (ms(end) || Date.now()) - ms(start)) : undefined;
}

/** lasted is how long the newest attempt ran, in ms: what is compared with the usual duration. */
export const lasted = (j: Job) => {
  const a = j.attempts?.findLast((t) => t.started_at);
  return a ? Math.max(0, (ms(a.silent_since || a.ended_at) || Date.now()) - ms(a.started_at)) : 0;
};

export const between = (from: string, to: string, word: string) => (from === to ? from : `${from} ${word} ${to}`);

/** expected says how long a job or an array's member usually takes, and when all should end; "" with too little history. */
export function expected(j: Job): string {
  const x = j.expected;
  if (!x) return "";
  const usual = `${j.array ? "a member " : ""}usually takes ${between(span(duration(x.low)), span(duration(x.high)), "to")}`;
  return x.end_from && x.end_to ? `${usual}; expected end ${between(hm(x.end_from), hm(x.end_to), "to")}` : usual;
}

const order = ["succeeded", "failed", "canceled", "running", "assigned", "retrying", "lost", "pending", "scheduled"];
const colors: Record<string, string> = { succeeded: "thread", canceled: "thread-2", running: "live", assigned: "live", retrying: "heal", lost: "heal", failed: "need" };
const colorOf = (state: string) => `var(--${colors[state] ?? "line"})`;

/** tally lists the states that an array has members in, the finished ones first. */
export const tally = (m: ArraySummary) => order.flatMap((s) => (m.states?.[s] ? [{ state: s, n: m.states[s] }] : []));
export const tallyText = (m: ArraySummary, word = (state: string) => state) => tally(m).map((t) => `${number(t.n)} ${word(t.state)}`).join(", ") + (m.held ? ` (${number(m.held)} held)` : "");

export function Progress({ of, word = (state) => state }: { of: ArraySummary; word?: (state: string) => string }) {
  return (
    <span class="parts-bar" role="progressbar" aria-label="Members that have finished" aria-valuemin={0} aria-valuemax={of.count} aria-valuenow={membersIn(of, ["succeeded", "failed", "canceled"])}>
      {tally(of).map((t) => <i key={t.state} style={{ flex: t.n, background: colorOf(t.state) }} title={`${number(t.n)} ${word(t.state)}`} />)}
    </span>
  );
}

/** cost says what canceling a job loses. */
function cost(j: Job) {
  if (j.array) {
    const running = membersIn(j.array, ["running"]);
    return `This cancels ${count(membersIn(j.array, openStates), "member")}; ${running ? count(running, "is", "are") : "none is"} running. Finished members keep their results.`;
  }
  if (j.state !== "running") return "It is not running.";
  return `It has run for ${span(lasted(j))}. ${j.checkpoints?.length ? "Its newest checkpoint is kept." : "Its work so far is lost."}`;
}

/** cancel asks, and then cancels a job or an array. */
export const cancel = async (j: Job) => (await ask(`Cancel ${nameOf(j)}?`, (j.spec.named ? "The actor loses its state, timers and waiting messages." : cost(j)) + (j.spec.actor ? " Its unfinished descendants are canceled too." : ""), "Cancel it", "Keep it")) && attempt(() => changeJob(j, "cancel"), "canceled");
