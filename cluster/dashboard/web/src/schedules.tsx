import type { ScheduleInfo, ScheduleList } from "./api.gen";
import { change, may } from "./api";
import { Top } from "./frame";
import { useData } from "./live";
import { ask, attempt, Do, Empty, Failure, Loading, Mark, State } from "./parts";
import { jobPage, jobsPage, useRoute } from "./route";
import { useSubmit } from "./submit";
import { count, hm, line, list, ms, readable, span } from "./words";

/** nameOf includes the tenant if several tenants have a schedule of this name. */
const nameOf = (s: ScheduleInfo) => s.qualified_name || s.name;

export function Schedules() {
  const { data, error } = useData<ScheduleList>("/v1/schedules"), submit = useSubmit(), name = useRoute().query.get("name");
  if (!data) return <><Top title="Schedules" />{error ? <Failure error={error} /> : <Loading />}</>;
  const all = [...(data.schedules ?? [])].sort((a, b) => ms(a.next?.[0] ?? "9999-01-01") - ms(b.next?.[0] ?? "9999-01-01")), next = all.find((s) => s.next?.length);
  return (
    <>
      <Top title="Schedules">{all.length ? `${count(all.length, "schedule")}. ${next ? `The next is ${next.name}, ${hm(next.next![0])}.` : "None is active."}` : "Jobs that run at set times."}</Top>
      {may("POST /v1/schedules") && <div class="bar"><button class="btn change push" onClick={() => submit.schedule()}>Create a schedule</button></div>}
      {!all.length && <Empty title="No schedules yet" command="entropy schedule create nightly --cron '0 22 * * *' -- ./train.sh">A schedule submits a job at the times of a cron expression:</Empty>}
      {all.length > 0 && <div class="scroll" tabIndex={0}><table class="schedules"><thead><tr><th>Name</th><th>When</th><th>Next</th><th>Last run</th><th class="num">Runs</th><th><span class="sr">Change</span></th></tr></thead><tbody>{all.map((s) => <Row key={nameOf(s)} s={s} at={nameOf(s) === name || s.name === name} />)}</tbody></table></div>}
    </>
  );
}

function Row({ s, at }: { s: ScheduleInfo; at: boolean }) {
  const last = s.recent?.[0], path = `/v1/schedules/${encodeURIComponent(nameOf(s))}/`;
  const runs = (only = {}) => (s.action ? "/ui/actions" : jobsPage({ label: `schedule=${s.name}`, tenant: s.job?.tenant || "default", ...only }));
  const recent = s.recent ?? [], failed = recent.filter((r) => r.state === "failed");
  const drop = async () => (await ask(`Delete ${nameOf(s)}?`, "Its existing jobs are kept.", "Delete it")) && attempt(() => change(path + "delete"), "deleted");
  return (
    <tr class={at ? "at" : ""}>
      <td><Mark of={s.paused ? "held" : "scheduled"} /> <a href={runs()} title="List its runs"><b>{nameOf(s)}</b></a><br /><span class="soft mono cut">{line(s.job?.command ?? []) || (s.action ? "an action" : "")}</span></td>
      <td><code class="mono">{s.cron}</code><br /><span class="soft">{s.zone || "UTC"}</span></td>
      <td>{s.paused ? <span class="heal">paused{s.reason && `: ${s.reason}`}</span> : s.next?.[0] ? <>{hm(s.next[0])}<br /><span class="soft">in {span(Math.max(0, ms(s.next[0]) - Date.now()))}</span></> : "never"}</td>
      <td>{last ? <><a href={s.action ? "/ui/actions" : jobPage(last.id)}><State of={last.state} /></a><br /><span class="soft">{list(hm(last.created_at), last.finished_at && `in ${span(ms(last.finished_at) - ms(last.created_at))}`)}</span></> : <span class="soft">none yet</span>}
        {failed[0] && <p><a class="need in-text" href={runs({ state: "failed" })}>{recent.length > 1 ? `${failed.length} of the last ${recent.length} failed` : "Its last run failed"}</a><br /><span class="soft cut">{readable(failed[0].message || failed[0].reason)}</span></p>}
      </td>
      <td class="num"><a class="in-text" href={runs()} aria-label={`${count(s.fired, "run")} of ${nameOf(s)}`}>{s.fired}</a>{s.skipped > 0 && <><br /><span class="soft">{s.skipped} skipped</span></>}</td>
      <td><div class="btns end"><Do small route="POST /v1/schedules/{name}/fire" run={() => attempt(() => change(path + "fire"), "submitted")}>Run now</Do><Do small route="POST /v1/schedules/{name}/{mode}" run={() => attempt(() => change(path + (s.paused ? "resume" : "pause")), s.paused ? "resumed" : "paused")}>{s.paused ? "Resume" : "Pause"}</Do><Do small route="POST /v1/schedules/{name}/{mode}" run={drop}>Delete</Do></div></td>
    </tr>
  );
}
