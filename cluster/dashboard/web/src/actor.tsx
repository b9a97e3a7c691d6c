// An actor's state, messages, timers and last error.
import type { ActorView, Job, MessageView } from "./api.gen";
import { change, job } from "./api";
import { runnerOf } from "./jobfacts";
import { useData } from "./live";
import { ask, attempt, Do, Section } from "./parts";
import { hm, number } from "./words";

const shownBody = 300; // characters

const useView = (j: Job) => useData<ActorView>(j.spec.actor && !runnerOf(j) && !j.array && !j.files_deleted_at ? job(j.id, "/actor") : null, 10_000).data;

const bodyOf = (m?: MessageView) => {
  const body = JSON.stringify(m?.body ?? null);
  return body.length > shownBody ? body.slice(0, shownBody) + "…" : body;
};

/** Skip is the button that rejects the message on which a held actor fails. */
export function Skip({ j }: { j: Job }) {
  const v = useView(j), n = v?.suspect, m = v?.messages?.find((x) => x.number === n);
  const text = <>The actor will never handle {m ? <code class="mono wraps">{bodyOf(m)}</code> : "it"}. If the error has another cause, fix that and retry instead.</>;
  const skip = async () => (await ask(`Skip message ${n}?`, text, "Skip it")) && attempt(() => change(job(j.id, `/messages/${n}/skip`)), "message skipped");
  return n ? <Do route="POST /v1/jobs/{id}/messages/{number}/skip" run={skip}>Skip message {n}</Do> : null;
}

export function Actor({ j }: { j: Job }) {
  const v = useView(j);
  if (!v) return null;
  return <>
    {v.last_error && <Section title="Last error">
      <pre class="well preview" tabIndex={0}>{v.last_error}</pre>
      <div class="btns"><Skip j={j} /></div>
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
  return (
    <li class="two">
      <span>{m.number ? `Message ${m.number}` : m.timer ?? "Delayed message"}{m.reason && `: ${m.reason}`}</span>
      <span class="soft">{hm(m.at)}</span>
      <p class="mono wraps whole">{bodyOf(m)}</p>
    </li>
  );
}
