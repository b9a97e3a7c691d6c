// A job's place in its tree, and the mailbox of an actor.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Job, JobPage } from "./api.gen";
import { address, change, job } from "./api";
import { stateOf, title } from "./jobfacts";
import { useData } from "./live";
import { attempt, Do, Mark, Section } from "./parts";
import { jobPage, jobsPage } from "./route";
import { json } from "./submit";
import { count, number } from "./words";

const shown = 20; // children of one job

export function Tree({ j }: { j: Job }) {
  const above: string[] = j.ancestors ?? (j.parent ? [j.parent] : []), children = useChildren(j);
  const alone = !above.length && !children?.jobs?.length;
  if (alone && !j.mailbox) return null;
  const skipped = (j.actor?.gaps ?? []).reduce((sum, gap) => sum + gap.size, 0);
  const self = <li><b class="node"><Mark of={stateOf(j)} />{j.name || "this job"}</b>{children && <Children of={j} page={children} />}</li>;
  return (
    <Section title={alone ? "Mailbox" : "Job tree"}>
      {!alone && <ul class="tree">{above.reduceRight<JSX.Element>((below, id) => <li><Ancestor id={id} /><ul>{below}</ul></li>, self)}</ul>}
      {j.mailbox && <p class="soft">It has received {count(j.mailbox.last - skipped, "message")}{j.mailbox.done ? `, and has handled those up to number ${number(j.mailbox.done)}` : ""}.</p>}
      {notes(j).map((note) => <p key={note}>{note}</p>)}
      {j.spec.actor && !!children?.jobs?.length && <p><a class="in-text" href={jobsPage({ ancestor: j.id })}>List all descendants</a></p>}
    </Section>
  );
}

/** notes describes an actor's sleep, and the messages and children that it has left unhandled. */
function notes({ actor: a, state }: Job): string[] {
  const unclaimed = (a?.unclaimed ?? 0) + (a?.abandoned ?? 0);
  return [
    state === "scheduled" && a?.saved ? "It sleeps until a message arrives or a child ends." : "",
    a?.timers?.length ? `It has ${count(a.timers.length, "pending timer")}.` : "",
    a?.unread ? `It left ${count(a.unread, "message")} unread.` : "",
    a?.rejected ? `It rejected ${count(a.rejected, "message")} that it could not handle, most recently number ${String(a.last_rejected)}.` : "",
    unclaimed ? `Children and timers of earlier attempts that it has left unclaimed: ${number(unclaimed)}.` : "",
  ].filter(Boolean);
}

const useChildren = (j: Job) => useData<JobPage>(j.array ? null : address("/v1/jobs", { omit_env: true, parent: j.id, collapse: true, sort: "number", limit: shown })).data;

function Ancestor({ id }: { id: string }) {
  const k = useData<Job>(job(id)).data;
  return <a class="node" href={jobPage(id)}>{k && <Mark of={stateOf(k)} />}{k ? title(k) : id}</a>;
}

function Children({ of, page }: { of: Job; page: JobPage }) {
  return <ul>{page.jobs?.map((k) => <Child key={k.id} j={k} />)}{page.next && <li><a class="in-text" href={jobsPage({ parent: of.id })}>All children</a></li>}</ul>;
}

function Child({ j }: { j: Job }) {
  const [open, setOpen] = useState(false);
  return (
    <li>
      <a class="node" href={jobPage(j.id)}><Mark of={stateOf(j)} />{title(j)} <span class="soft">{j.array ? `×${number(j.array.count)}` : stateOf(j)}</span></a>
      {j.spec.actor && !j.array && <button class="fold" aria-expanded={open} aria-label={`Children of ${title(j)}`} onClick={() => setOpen(!open)} />}
      {open && <Unfolded j={j} />}
    </li>
  );
}

function Unfolded({ j }: { j: Job }) {
  const page = useChildren(j);
  return page?.jobs?.length ? <Children of={j} page={page} /> : <ul><li class="soft">{page ? "No children" : "Loading"}</li></ul>;
}

/** Contact has the buttons that send a message or a signal to an unfinished job. */
export function Contact({ j }: { j: Job }) {
  const send = async () => {
    const text = prompt("Message, as JSON");
    if (text?.trim()) await attempt(async () => change(job(j.id, "/messages"), { body: json("the message", text) }), "message stored");
  };
  const signal = async () => {
    const name = prompt("Signal, such as USR1 or HUP")?.trim();
    if (name) await attempt(() => change(job(j.id, "/signal"), { signal: name }), "signal sent");
  };
  return j.array ? null : <>
    {j.spec.actor && <Do route="POST /v1/jobs/{id}/messages" run={send}>Send a message</Do>}
    {j.state === "running" && !j.handler && <Do route="POST /v1/jobs/{id}/signal" run={signal}>Signal</Do>}
  </>;
}
