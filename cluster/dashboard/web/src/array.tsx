// The page of an array: its members, its failures by cause, and its results.
import type { ArrayFailures, ArraySummary, Job, JobPage } from "./api.gen";
import { address, job } from "./api";
import { Changes, noArtifacts } from "./changes";
import { keepsFiles } from "./files";
import { Gallery } from "./gallery";
import { membersIn, Progress, tally } from "./jobfacts";
import { useData } from "./live";
import { fileOf } from "./names";
import { Failure, Loading, Section, State } from "./parts";
import { jobPage, jobsPage } from "./route";
import { Specification } from "./specification";
import { Sweep } from "./sweep";
import { ago, count, number, Plain } from "./words";

export function ArrayOf({ j, m }: { j: Job; m: ArraySummary }) {
  const failed = membersIn(m, ["failed"]);
  const mayHaveImages = keepsFiles(j) || !!(j.spec.here ?? j.spec.batch ?? j.spec.cwd); // members that run in place can write into ENTROPY_ARTIFACT_DIR
  return <>
    <Section title="Members" aside={<a href={jobsPage({ array: j.id, sort: "number" })}>As a list</a>}>
      <Progress of={m} />
      <div class="legend">{tally(m).map((t) => <a key={t.state} href={jobsPage({ array: j.id, state: t.state, sort: "number" })}><State of={t.state} word={`${number(t.n)} ${t.state}`} /></a>)}{!!m.held && <a href={jobsPage({ array: j.id, state: "held", sort: "number" })}><State of="held" word={`${number(m.held)} held`} /></a>}{m.max_running && <span class="soft">at most {m.max_running} at a time</span>}</div>
      <Sweep key={j.id} j={j} above={(rows, table) => mayHaveImages && <Gallery rows={rows} table={table} />} />
    </Section>
    <div class="cols">
      <div class="c8">
        {m.retries && <Section title="Retries">
          <p class="soft">On this page and in its lists, a retry stands for the member that it repeats.</p>
          <p class="indexes">{m.retries.jobs?.map((k, i) => <a key={k} href={jobPage(k)}>Retry {i + 1}</a>)}</p>
        </Section>}
        {(failed > 0 || !!m.held) && <Causes id={j.id} failed={failed} />}
        <Specification j={j} />
      </div>
      <div class="c4 side">
        <Section title="Results"><Results j={j} m={m} /></Section>
      </div>
    </div>
  </>;
}

/** Results offers the files of the members. They are deleted together or oldest first, so the newest members tell whether any are left. */
function Results({ j, m }: { j: Job; m: ArraySummary }) {
  const succeeded = membersIn(m, ["succeeded"]), { data, error } = useData<JobPage>(address("/v1/jobs", { array: j.id, state: succeeded ? "succeeded" : "", omit_env: true }), 30_000, true);
  if (!data) return error ? <Failure error={error} /> : <Loading />;
  const members = data.jobs ?? [], deleted = members.filter((k) => k.files_deleted_at);
  if (deleted.length && deleted.length === members.length) return <p class="soft">Its files were deleted {ago(deleted[0]!.files_deleted_at)}.</p>;
  return <>
    {!j.spec.artifacts?.length ? <p class="soft">{noArtifacts(j)}</p> : !succeeded ? <p class="soft">No member has succeeded yet.</p> : <>
      <p class="soft">One directory for each of the {count(succeeded, "member")} that succeeded{deleted.length > 0 && ", except those whose files were deleted"}.</p>
      {succeeded < m.count && <p class="need">The results of {count(m.count - succeeded, "member")} are missing.</p>}
      <p class="more"><a class="btn" href={job(j.id, "/results.tar")} download={`${fileOf(j)}.tar`}>Download all results</a></p>
    </>}
    <Changes j={j} />
  </>;
}

function Causes({ id, failed }: { id: string; failed: number }) {
  const { data, error } = useData<ArrayFailures>(job(id, "/failures"));
  if (!data) return error ? <Failure error={error} /> : failed ? <Loading /> : null;
  if (!data.causes?.length) return null;
  return <Section title="Failures by cause" aside={failed > 0 && <a href={jobsPage({ array: id, state: "failed", sort: "number" })}>All failed members</a>}>
    <ul class="rows causes">{data.causes?.map((c) => (
      <li class="numbered"><b class="need">{number(c.count)}</b><div>
        {c.last_line ? <><p class="mono wraps">{c.last_line}</p><p class="soft">{Plain(c.message)}</p></> : <p>{Plain(c.message)}</p>}
        <p class="indexes"><span class="soft">{c.count === 1 ? "Member" : "Members"}</span>{c.members?.map((k) => <a key={k} href={jobPage(k)}>{k.includes(".") ? k.slice(k.lastIndexOf(".") + 1) : "retry"}</a>)}{c.count > (c.members?.length ?? 0) && <span class="soft">and {number(c.count - (c.members?.length ?? 0))} more</span>}</p>
      </div></li>))}</ul>
    {data.examined < data.failed && <p class="soft">This covers the last {number(data.examined)} of {number(data.failed)} failed members.</p>}
  </Section>;
}
