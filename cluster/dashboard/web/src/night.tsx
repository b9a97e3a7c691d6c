// The night: every job is a thread on the host that ran it, torn when the host was lost
// and tied on elsewhere.
import type { Absence, DeviationGroup, EntropyStatus, History, PhiPoint, Stint, WorkerHistory } from "./api.gen";
import { may, ownOnly } from "./api";
import { jobPage } from "./route";
import { useWidth } from "./parts";
import { cutOff, rebooted } from "./reasons";
import { count, date, duration, hour, hm, list, ms, span } from "./words";

const maxLanes = 40; // in all; above, a host is one band

interface Tear { from: Stint & { host: string }; to: Stint & { host: string } }

const end = (s: { to: string | null }, now: number) => (s.to ? ms(s.to) : now);

/** tears pairs what was lost with what took it up. */
function tears(h: History): Tear[] {
  const all = new Map<number, Stint & { host: string }>();
  for (const w of h.workers ?? []) for (const s of w.stints ?? []) all.set(s.id, { ...s, host: w.id });
  return [...all.values()].flatMap((to) => {
    const from = to.after ? all.get(to.after) : undefined;
    return from ? [{ from, to }] : [];
  });
}

export interface Story { at: number; host: string; title: string; text: string; weight: number }

/** fateOf says what became of the jobs of an absent worker. */
export function fateOf({ kept = 0, restarted = 0, lost = 0, delay, to }: Absence) {
  const all = kept + restarted + lost, whose = ownOnly() ? " of your tenant" : "";
  const fates = ([[kept, "kept running"], [restarted, `restarted within ${span(Math.max(1000, duration(delay)))}`], [lost, to ? "did not survive" : "did not restart yet"]] as const).filter(([n]) => n);
  if (!all) return `It had no jobs${whose}.`;
  if (fates.length > 1) return `It had ${all} jobs${whose}: ${list(...fates.map((f) => f.join(" ")))}.`;
  return `${ownOnly() ? "Your tenant's" : "Its"} ${all === 1 ? "job" : `${all} jobs`} ${fates[0]![1]}.`;
}

/** stories are what happened to the fabric itself, the newest last, at most three. */
export function stories(h: History): Story[] {
  const now = ms(h.to), all: Story[] = [];
  for (const w of h.workers ?? [])
    for (const a of w.away ?? []) {
      const from = ms(a.from), hit = (a.restarted ?? 0) + (a.lost ?? 0);
      if (a.reason === "left" || (end(a, now) - from < 5000 && !hit && !a.kept)) continue;
      const text = `${fateOf(a)} ${a.to ? `It came back at ${hour(a.to)}${rebooted(a.reason) ? ", after a reboot." : "."}` : "It is still away."}`;
      all.push({ at: from, host: w.id, title: cutOff(a.reason) ? `${w.id} was cut off` : `${w.id} was lost`, text, weight: hit * 10 + (a.kept ?? 0) + (a.to ? 1 : 5) });
    }
  for (const a of h.control ?? []) {
    const away = end(a, now) - ms(a.from);
    all.push({ at: ms(a.from), host: "*", title: "The control plane was restarted", text: `Away for about ${span(Math.max(1000, away))}. Jobs kept running.`, weight: 2 + away / 60_000 });
  }
  return all.sort((a, b) => b.weight - a.weight).slice(0, 3).sort((a, b) => a.at - b.at);
}

function ticks(from: number, to: number, each: number) {
  const first = new Date(from);
  first.setHours(0, 0, 0, 0);
  const out: number[] = [];
  for (let t = first.getTime() + Math.floor((from - first.getTime()) / each) * each; t <= to; t += each) if (t > from + (to - from) * 0.02 && t < to - (to - from) * 0.015) out.push(t);
  return out;
}

interface Row { worker: WorkerHistory; lanes: number; top: number }

/** layout gives every host its place. Hosts without news fold into one line when there are many. */
function layout(h: History, tiny: boolean, band: boolean) {
  const pitch = tiny ? 8 : 11, rows: Row[] = [];
  const telling = (w: WorkerHistory) => (w.away?.length ?? 0) > 0 || (w.stints ?? []).some((s) => s.after || s.end === "lost" || s.end === "failed");
  let shown = (h.workers ?? []).filter((w) => (w.stints?.length ?? 0) > 0 || (w.away ?? []).some((a: Absence) => a.reason !== "left"));
  const all = shown.length;
  if (band && all > 20) shown = [...shown].sort((a, b) => +telling(b) - +telling(a) || (b.stints?.length ?? 0) - (a.stints?.length ?? 0)).slice(0, 20).sort((a, b) => (a.id < b.id ? -1 : 1));
  let y = 28;
  for (const worker of shown) {
    y += tiny ? 17 : 0;
    const lanes = band ? 1 : Math.max(1, worker.lanes);
    rows.push({ worker, lanes, top: y });
    y += lanes * pitch + (tiny ? 3 : 13);
  }
  return { rows, pitch, bottom: y, folded: all - shown.length };
}

/** since is where the picture begins: at the first thread. */
export function since(h: History): number {
  const now = ms(h.to), first = (h.workers ?? []).flatMap((w) => w.stints ?? []).reduce((t, s) => Math.min(t, ms(s.from)), now);
  return Math.max(ms(h.from), Math.min(first - (now - first) * 0.02, now - 2 * 60_000));
}

export function Night({ history: h, odd, phi }: { history: History; odd: DeviationGroup[]; phi?: EntropyStatus }) {
  const [ref, W] = useWidth();
  return <div ref={ref} class="night">{W > 0 && <Weave h={h} W={W} odd={odd} phi={phi?.minutes ?? []} />}</div>;
}

function Weave({ h, W, odd, phi }: { h: History; W: number; odd: DeviationGroup[]; phi: PhiPoint[] }) {
  const tiny = W < 600, left = tiny ? 0 : 84, from = since(h), now = ms(h.to);
  const x = (t: number) => +(left + ((Math.max(from, Math.min(now, t)) - from) / (now - from)) * (W - left - 1)).toFixed(1);
  const lanes = (h.workers ?? []).reduce((n, w) => n + Math.max(1, w.lanes), 0), band = lanes > maxLanes;
  const { rows, pitch, bottom, folded } = layout(h, tiny, band), thick = tiny ? 5 : 7;
  const place = new Map(rows.map((r) => [r.worker.id, r]));
  const Y = (host: string, lane: number) => {
    const r = place.get(host)!;
    return r.top + Math.min(lane, r.lanes - 1) * pitch + pitch / 2;
  };
  const surprise = may("GET /v1/entropy"), hours = bottom + 8, base = hours + (!surprise ? 8 : tiny ? 58 : 48), each = [1, 2, 5, 10, 15, 30, 60, 120, 180].map((m) => m * 60_000).find((m) => (now - from) / m < (tiny ? 5 : 13)) ?? 4 * 3_600_000;
  const strange = new Set(odd.filter((d) => d.open).map((d) => d.entity_id));
  const tint = (s: Stint) =>
    !s.to ? "live" : s.end === "failed" ? "need" : s.end === "lost" ? "heal" : strange.has("jobs:" + s.name) ? "bits-3" : s.name.length % 2 ? "thread" : "thread-2";
  const torn = tears(h).filter((t) => place.has(t.from.host) && place.has(t.to.host)).slice(-60), told = stories(h);

  return (
    <svg width={W} height={base + 4} role="group" aria-label={`Jobs on each worker since ${hm(from)}`}>
      <defs><pattern id="out" width="5" height="5" patternUnits="userSpaceOnUse" patternTransform="rotate(45)"><path d="M0 0V5" stroke="var(--line)" stroke-width="2" /></pattern></defs>
      {ticks(from, now, each).map((t) => {
        const midnight = new Date(t).getHours() === 0 && new Date(t).getMinutes() === 0;
        return <g key={t}><path d={`M${x(t)} 24V${bottom - 5}M${x(t)} ${hours + 8}V${base}`} stroke={`var(--${midnight ? "line" : "line-2"})`} /><text class={midnight ? "ink" : ""} x={x(t)} y={hours + 3} text-anchor="middle">{midnight && !tiny ? date(t) : hour(t)}</text></g>;
      })}
      {rows.map(({ worker: w, lanes, top }) => (
        <g key={w.id}>
          <text class="ink host" x="0" y={tiny ? top - 5 : top + (lanes * pitch) / 2 + 4}>{w.id.length > 13 && !tiny ? w.id.slice(0, 12) + "…" : w.id}<title>{w.id}</title></text>
          {(w.away ?? []).map((a) => {
            const l = x(ms(a.from)), r = x(end(a, now));
            return <g><rect x={l} y={top + 1} width={Math.max(1, r - l)} height={lanes * pitch - 2} fill="url(#out)"><title>{`away ${hm(a.from)} to ${a.to ? hm(a.to) : "now"}`}</title></rect></g>;
          })}
          {(w.stints ?? []).map((s) => {
            const a = x(ms(s.from)), b = Math.max(a + 1, x(end(s, now)) - 1.2), v = Y(w.id, s.lane);
            const words = `${s.jobs > 1 ? `${s.jobs} jobs${s.name ? ` ${s.name}` : ""}` : s.name} on ${w.id}, ${hour(s.from)}–${s.to ? hour(s.to) : "now"}${s.end && s.end !== "succeeded" ? `, ${s.end}` : ""}`;
            return <a key={s.id} href={jobPage(s.job)} tabIndex={-1}><path d={`M${a} ${v}H${b.toFixed(1)}`} stroke={`var(--${tint(s)})`} stroke-width={thick} stroke-dasharray={tint(s) === "bits-3" ? "2 2" : undefined}><title>{words}</title></path></a>;
          })}
        </g>
      ))}
      {torn.map(({ from: p, to: q }) => {
        const px = x(ms(p.to)), py = Y(p.host, p.lane), a = x(ms(q.from)), v = Y(q.host, q.lane);
        const far = 9 + Math.abs(v - py) * 0.22, near = a - px < 12, curve = `${px + far} ${py} ${near ? a + far : a - far} ${v}`;
        return (
          <g key={q.id}>
            <path d={`M${px} ${py}C${curve} ${a} ${v}`} stroke="var(--sheet)" stroke-width="4" fill="none" />
            <path d={`M${px - 1} ${py}C${curve} ${a + 1} ${v}`} stroke="var(--heal)" stroke-width="1.8" fill="none"><title>{`${q.name || "a job"} continued on ${q.host}`}</title></path>
            <circle cx={px - 1} cy={py} r="2.4" fill="var(--heal)" /><circle cx={a + 1} cy={v} r="2.4" fill="var(--heal)" />
          </g>
        );
      })}
      {rows.flatMap(({ worker: w, lanes, top }) => (w.away ?? []).map((a) => {
        const l = x(ms(a.from)), r = x(end(a, now));
        return r - l > 70 && <Label x={(l + r) / 2} y={top + (lanes * pitch) / 2 + 4} text={rebooted(a.reason) ? "reboot" : a.reason || "away"} />;
      }))}
      {!tiny && !band && names(rows, x, now).map((n) => <Label key={n.id} x={n.x} y={Y(n.host, n.lane) + 4} text={n.text} ink />)}
      {told.map((n, i) => {
        const at = x(n.at), r = place.get(n.host);
        return <g key={n.at}><path d={`M${at} 18V${r ? r.top : bottom - 5}`} stroke="var(--ink)" stroke-dasharray={r ? "1 2" : undefined} /><circle cx={Math.max(9, Math.min(W - 9, at))} cy="10" r="8.5" fill="var(--ink)" /><text x={Math.max(9, Math.min(W - 9, at))} y="14" text-anchor="middle" class="on-ink">{i + 1}</text></g>;
      })}
      {folded > 0 && <text x={W} y="14" text-anchor="end">{`and ${count(folded, "more worker")}`}</text>}
      {surprise && <Surprise phi={phi} from={from} now={now} x={x} left={left} base={base} W={W} tiny={tiny} hours={hours} />}
    </svg>
  );
}

/** names labels the longest threads that have room for their name. */
function names(rows: Row[], x: (t: number) => number, now: number) {
  const all = rows.flatMap(({ worker: w }) => (w.stints ?? []).map((s) => ({ id: s.id, host: w.id, lane: s.lane, text: s.name, a: x(ms(s.from)), b: x(end(s, now)) })));
  return all.filter((s) => s.text && s.text.length < 40 && s.b - s.a > s.text.length * 6.2 + 40).sort((p, q) => q.b - q.a - (p.b - p.a)).slice(0, 8).map((s) => ({ ...s, x: (s.a + s.b) / 2 }));
}

function Label({ x, y, text, ink }: { x: number; y: number; text: string; ink?: boolean }) {
  const w = text.length * 5.9 + 10;
  return <g class="label"><rect x={x - w / 2} y={y - 10} width={w} height="13" fill="var(--sheet)" /><text class={ink ? "ink" : ""} x={x} y={y} text-anchor="middle">{text}</text></g>;
}

/** Surprise is the surprise of all events, on the time axis of the night. */
function Surprise({ phi, from, now, x, left, base, W, tiny, hours }: { phi: PhiPoint[]; from: number; now: number; x: (t: number) => number; left: number; base: number; W: number; tiny: boolean; hours: number }) {
  const width = Math.max(60_000, (now - from) / 72), bars = new Map<number, { bits: number; events: number }>();
  for (const p of phi) {
    const at = Math.floor((ms(p.at) - from) / width);
    if (at < 0) continue;
    const b = bars.get(at) ?? { bits: 0, events: 0 };
    b.bits += p.phi * p.events;
    b.events += p.events;
    bars.set(at, b);
  }
  const mean = [...bars].map(([i, b]) => [i, b.bits / Math.max(1, b.events)] as const), sorted = mean.map((m) => m[1]).sort((a, b) => a - b);
  const usual = sorted[sorted.length >> 1] ?? 0, most = Math.max(usual * 1.8, ...sorted, 0.1);
  return (
    <g>
      <path d={`M${left} ${base + 0.5}H${W}`} stroke="var(--edge)" />
      {tiny ? <text x="0" y={hours + 20}>surprise, bits per event</text> : <><text class="ink host" x="0" y={base - 14}>surprise</text><text x="0" y={base}>bits/event</text></>}
      {mean.map(([i, v]) => {
        const over = mean.length < 12 ? 0 : v - usual, tall = Math.max(2, (v / most) * (tiny ? 28 : 34)), a = x(from + i * width);
        return <rect key={i} x={a + 0.5} y={base - tall} width={Math.max(1, x(from + (i + 1) * width) - a - 1.5)} height={tall} fill={`var(--${over > 3 ? "bits-4" : over > 1.2 ? "bits-3" : over > 0.7 ? "bits-2" : "thread-2"})`}><title>{`${hour(from + i * width)}: ${v.toFixed(1)} bits per event; ${usual.toFixed(1)} is usual`}</title></rect>;
      })}
    </g>
  );
}
