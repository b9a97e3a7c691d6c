// An actor's state, messages, timers and last error.
import type { ActorView, Job, MessageView } from "./api.gen";
import { change, job } from "./api";
import { runnerOf } from "./jobfacts";
import { useData } from "./live";
import { attempt, Do, Section } from "./parts";
import { hm, number } from "./words";

const shownBody = 300; // characters

export function Actor({ j }: { j: Job }) {
  const v = useData<ActorView>(j.spec.actor && !runnerOf(j) && !j.array && !j.files_deleted_at ? job(j.id, "/actor") : null, 10_000).data;
  if (!v) return null;
  const suspect = j.actor?.held_since ? j.actor.handling ?? v.messages?.[0]?.number : undefined;
  const skip = () => confirm(`Reject message ${String(suspect)}? The actor will never handle it.`) &&
    attempt(() => change(job(j.id, `/messages/${String(suspect)}/skip`), {}), "message skipped");
  return <>
    {v.last_error && <Section title="Last error">
      <pre class="well preview" tabIndex={0}>{v.last_error}</pre>
      {suspect && <div class="btns"><Do route="POST /v1/jobs/{id}/messages/{number}/skip" run={skip}>Skip message {suspect}</Do></div>}
    </Section>}
    {v.state !== undefined && <Section title="Saved state"><pre class="well preview" tabIndex={0}>{JSON.stringify(v.state, null, 1)}</pre></Section>}
    <Messages title="Waiting messages" list={v.messages} total={v.waiting} />
    <Messages title="Timers" list={v.timers} total={j.actor?.timers?.length} />
    <Messages title="Rejected messages" list={v.rejected} total={j.actor?.rejected} />
  </>;
}

function Messages({ title, list, total = 0 }: { title: string; list?: MessageView[] | null; total?: number }) {
  if (!list?.length) return null;
  return (
    <Section title={title}>
      <ul class="rows">{list.map((m, i) => <Message key={m.number ?? i} m={m} />)}</ul>
      {total > list.length && <p class="soft">And {number(total - list.length)} more.</p>}
    </Section>
  );
}

function Message({ m }: { m: MessageView }) {
  const body = JSON.stringify(m.body ?? null);
  return (
    <li class="two">
      <span>{m.number ? `Message ${m.number}` : m.timer ?? "Delayed message"}{m.reason && `: ${m.reason}`}</span>
      <span class="soft">{hm(m.at)}</span>
      <p class="mono wraps whole">{body.length > shownBody ? body.slice(0, shownBody) + "…" : body}</p>
    </li>
  );
}
