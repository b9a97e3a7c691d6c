// Mutes keep anomalies out of the overview, the notifications and the rules for a period.
import { useState } from "preact/hooks";
import type { EntropyMute, EntropyMuteList } from "./api.gen";
import { change, Problem } from "./api";
import { useData } from "./live";
import { attempt, Dialog, Do, Section } from "./parts";
import { caller, duration, goDuration, hm, list, ms } from "./words";

const clockSkew = 60_000; // a mute begins this much earlier, in case the browser's clock is ahead

/** Mute is the button that mutes a series from now on. */
export function Mute({ entity, step }: { entity: string; step: string }) {
  const [opened, open] = useState(0), [length, setLength] = useState("1 day"), [reason, setReason] = useState(""), close = () => open(0);
  const send = async (e: Event) => {
    e.preventDefault();
    const done = await attempt(() => {
      const text = goDuration(length), until = new Date(opened + duration(text));
      if (!/^(\d+(\.\d+)?[smhdw])+$/.test(text) || !(+until > opened)) throw new Problem(400, `“${length}” is not a duration`, "use a value such as 30 min, 2 h or 3 days");
      return change("/v1/entropy/mutes", { entity, step, from: new Date(opened - clockSkew), until, reason: reason.trim() });
    }, "muted");
    if (done) close();
  };
  return <>
    <Do route="POST /v1/entropy/mutes" run={() => open(Date.now())}>Mute</Do>
    {opened > 0 && <Dialog label="Mute" close={close}><form class="submit" onSubmit={send}><h3 class="wraps">Mute {entity}, {step}?</h3>
      <p class="soft">Its anomalies need no attention and send no notifications. One that is still open afterwards returns.</p>
      <label>For<input required value={length} onInput={(e) => setLength(e.currentTarget.value)} /></label>
      <label>Reason (optional)<input value={reason} onInput={(e) => setReason(e.currentTarget.value)} /></label>
      <div class="btns"><button class="btn first change">Mute it</button><button type="button" class="btn" onClick={close}>Go back</button></div></form></Dialog>}
  </>;
}

const isOver = (m: EntropyMute) => !m.repeat && ms(m.until) < Date.now();

/** Mutes lists all mutes. Those that are over come last: they still hide the anomalies of their period. */
export function Mutes() {
  const [all, showAll] = useState(false), few = 6;
  const mutes = (useData<EntropyMuteList>("/v1/entropy/mutes", 60_000).data?.mutes ?? []).toSorted((a, b) => +isOver(a) - +isOver(b) || ms(a.from) - ms(b.from));
  if (!mutes.length) return null;
  return (
    <Section title="Mutes">
      <ul class="rows mutes">{mutes.slice(0, all ? undefined : few).map((m) => (
        <li class="two" key={m.id}><b class="wraps">{list(m.entity || "All entities", m.step)}</b>
          <Do small route="DELETE /v1/entropy/mutes/{id}" run={() => attempt(() => change(`/v1/entropy/mutes/${encodeURIComponent(m.id)}`, {}, "DELETE"), "unmuted")}>Unmute</Do>
          <p class="soft whole">{list(`${hm(m.from)} to ${hm(m.until)}`, isOver(m) && "over", m.repeat && `repeats ${m.rule || m.repeat}`, m.by && `by ${caller(m.by)}`, m.reason)}</p></li>))}</ul>
      {!all && mutes.length > few && <p class="more"><button class="btn small" onClick={() => showAll(true)}>Show {mutes.length - few} more</button></p>}
    </Section>
  );
}
