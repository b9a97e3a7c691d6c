// A job's output: both streams of all attempts in one view.
import { useEffect, useRef, useState } from "preact/hooks";
import type { Attempt, Job, LogChunk } from "./api.gen";
import { address, get, job, Problem } from "./api";
import { ended, lostOn } from "./jobfacts";
import { pulse } from "./live";
import { fileOf } from "./names";
import { attempt, tell } from "./parts";
import { hms, ms, number, readable, size, span } from "./words";

const tail = 64 << 10; // bytes of each stream that are shown at first
const most = 1 << 20; // bytes that a followed log keeps
const maxHits = 1000;

type Stream = "stdout" | "stderr";
const both: Stream[] = ["stdout", "stderr"];
interface Source { id: string; attempt: number; member: number }

/** Piece is a run of one stream, from the offset from until next. An early one was
 * written before the page was opened, so its order against the other stream is unknown. */
interface Piece { stream: Stream; text: string; from: number; next: number; early?: boolean }

const bytes = (data: string | null) => Uint8Array.from(atob(data ?? ""), (c) => c.charCodeAt(0));
/** plain removes terminal escapes, and what a carriage return has overwritten. */
// oxlint-disable-next-line no-control-regex
const plain = (s: string) => s.replace(/\x1b(\[[0-9;?]*[ -/]*[@-~]|\][^\x07]*\x07)/g, "").split("\n").map((l) => l.split("\r").findLast(Boolean) ?? "").join("\n");
const pause = (time: number) => new Promise((r) => setTimeout(r, time));

const read = (s: Source, stream: Stream, offset: number, limit: number, cursor?: string, wait = "", signal?: AbortSignal) =>
  get<LogChunk>(address(job(s.id, "/logs"), { stream, attempt: s.attempt, member: s.member || undefined, offset, limit, cursor, wait }), signal);

/** append adds a piece, and drops the oldest ones of a log that has grown too long. */
function append(pieces: Piece[], p: Piece) {
  const all = [...pieces, p];
  let total = all.reduce((n, x) => n + x.next - x.from, 0);
  while (total > most && all.length > 1) {
    const old = all.shift()!;
    total -= old.next - old.from;
  }
  return all;
}

/** useOutput reads the end of both streams, and follows them if live is set. An endless log continues after an end. */
function useOutput(s: Source, live: boolean, endless: boolean) {
  const [pieces, set] = useState<Piece[]>(), [error, fail] = useState<Problem>(), [pruned, setPruned] = useState(false), following = useRef(live);
  following.current = live;
  useEffect(() => {
    const stop = new AbortController(), decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };
    const next = async (stream: Stream, offset: number, wait: string, cursor?: string) => {
      for (let failures = 0; ; failures++)
        try {
          const c = await read(s, stream, offset, most / 4, cursor, wait, stop.signal), b = bytes(c.data);
          fail(undefined);
          if (c.pruned) setPruned(true);
          return { stream, text: decoders[stream].decode(b, { stream: true }), from: c.next - b.length, next: c.next, cursor: c.cursor, eof: c.eof };
        } catch (e) {
          if (stop.signal.aborted || !(e instanceof Problem)) return;
          fail(e);
          if (e.status >= 400 && e.status < 500) return;
          await pause(Math.min(8000, 1000 * 2 ** failures));
        }
    };
    const follow = async (first: Awaited<ReturnType<typeof next>>) => {
      for (let p = first; p && (!p.eof || endless) && following.current; await pause(p?.eof ? 2000 : 100)) {
        const fresh = (p = await next(p.stream, p.next, "25s", p.cursor));
        if (fresh?.text) set((all) => append(all ?? [], fresh));
      }
    };
    void Promise.all(both.map((stream) => next(stream, -tail, ""))).then((first) => {
      if (first.some(Boolean)) set(first.flatMap((p) => (p?.text ? [{ ...p, early: true }] : [])));
      first.forEach((p) => void follow(p));
    });
    return () => stop.abort();
  }, []);
  const earlier = (p: Piece) => attempt(async () => {
    const from = Math.max(0, p.from - most / 4), c = await read(s, p.stream, from, p.from - from);
    set((all) => all?.map((x) => (x === p ? { ...p, from, text: new TextDecoder().decode(bytes(c.data)) + p.text } : x)));
  });
  return { pieces, earlier, error, pruned };
}

/** chunks reads a whole stream, and calls cut if output is missing from it. */
async function* chunks(s: Source, stream: Stream, cut?: () => void) {
  for (let at = 0, cursor: string | undefined; ; ) {
    const c: LogChunk = await read(s, stream, at, 4 << 20, cursor);
    if (c.cut || c.pruned) cut?.();
    yield bytes(c.data);
    if (c.eof || c.next === at) return;
    [at, cursor] = [c.next, c.cursor];
  }
}

interface Hit { attempt: number; stream: Stream; line: number; text: string }

/** find looks through a whole stream for the lines that contain a text. */
async function* find(s: Source, stream: Stream, text: string): AsyncGenerator<Hit> {
  const decoder = new TextDecoder(), wanted = text.toLowerCase();
  let rest = "", line = 0;
  for await (const b of chunks(s, stream)) {
    const lines = (rest + decoder.decode(b, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    for (const l of lines) {
      line++;
      if (l.toLowerCase().includes(wanted)) yield { attempt: s.attempt, stream, line, text: plain(l) };
    }
  }
  if (rest.toLowerCase().includes(wanted)) yield { attempt: s.attempt, stream, line: line + 1, text: plain(rest) };
}

/** download saves what the view shows, in full, with a heading before each part if there are several. */
async function download(name: string, sources: Source[], streams: Stream[]) {
  const parts: BlobPart[] = [], a = document.createElement("a");
  let whole = true;
  const cut = () => void (whole = false);
  for (const s of sources)
    for (const stream of streams) {
      if (sources.length * streams.length > 1) parts.push(`${parts.length ? "\n" : ""}==> attempt ${s.attempt}, ${stream} <==\n`);
      for await (const b of chunks(s, stream, cut)) parts.push(b);
    }
  a.href = URL.createObjectURL(new Blob(parts, { type: "text/plain" }));
  a.download = `${name.replace(/[^\w.-]+/g, "_")}.log`;
  a.click();
  setTimeout(() => URL.revokeObjectURL(a.href), 60_000);
  if (!whole) tell("The saved log is incomplete: some output was cut, lost or pruned.", true);
}

/** logged returns the attempts that have a log. A named actor has none, but the server presents its runners' output as one. */
const logged = (j: Job) => (j.spec.named ? [{ number: 1, ended_at: j.finished_at } as Attempt] : (j.attempts ?? []).filter((a) => a.started_at));

export function Log({ j }: { j: Job }) {
  const ran = logged(j), [only, setOnly] = useState(0), [errorsOnly, setErrorsOnly] = useState(false);
  const [member, setMember] = useState(() => Math.max(0, ran.at(-1)?.members?.findIndex((m) => m.end === "failed") ?? 0));
  const [wrap, setWrap] = useState(true), [follow, setFollow] = useState(true), [text, setText] = useState(""), [found, setFound] = useState<{ hits: Hit[]; done: boolean }>();
  const shown = only ? ran.filter((a) => a.number === only) : ran, newest = ran.at(-1), streams: Stream[] = errorsOnly ? ["stderr"] : both;
  const box = useRef<HTMLDivElement>(null), searches = useRef(0), source = (a: Attempt) => ({ id: j.id, attempt: a.number, member: member < (a.members?.length ?? 0) ? member : 0 });
  // The end of the view is the end of stderr, so a failed job opens at its error.
  const toEnd = () => { if (follow && box.current) box.current.scrollTop = box.current.scrollHeight; };
  if (!newest) return <div class="well log-empty">{ended(j.state) ? "It never started." : "It has not started yet."}</div>;
  const clear = () => { searches.current++; setFound(undefined); };
  const search = async (e: Event) => {
    e.preventDefault();
    if (!text.trim()) return clear();
    const hits: Hit[] = [], mine = ++searches.current;
    setFound({ hits: [], done: false });
    const whole = await attempt(async () => {
      for (const a of shown)
        for (const stream of streams)
          for await (const hit of find(source(a), stream, text.trim())) if (hits.push(hit) >= maxHits || mine !== searches.current) return true;
      return true;
    });
    if (mine === searches.current) setFound(whole ? { hits, done: true } : undefined);
  };
  return (
    <div class="well">
      <form class="tools" onSubmit={search}>
        <input type="search" aria-label="Search the whole log" placeholder="Search the whole log" value={text} onInput={(e) => { setText(e.currentTarget.value); if (!e.currentTarget.value) clear(); }} />
        <button class="btn small" type="button" aria-pressed={errorsOnly} onClick={() => { setErrorsOnly(!errorsOnly); clear(); }}>Only stderr</button>
        <button class="btn small desk" type="button" aria-pressed={wrap} onClick={() => setWrap(!wrap)}>Wrap</button>
        <button class="btn small" type="button" onClick={() => attempt(() => download(fileOf(j), shown.map(source), streams))}>Download</button>
        {!ended(j.state) && <button class="btn small" type="button" aria-pressed={follow} onClick={() => setFollow(!follow)}>Follow</button>}
      </form>
      {ran.length > 1 && <div class="chips attempts"><button class="chip" aria-pressed={!only} onClick={() => setOnly(0)}>All attempts</button>{ran.map((a) => <button class="chip" aria-pressed={only === a.number} onClick={() => setOnly(a.number)}>{a.number}</button>)}</div>}
      {(newest.members?.length ?? 0) > 1 && <div class="chips attempts">{newest.members?.map((m, i) => <button class="chip" aria-pressed={member === i} onClick={() => setMember(i)}>{i} on {m.worker_id}</button>)}</div>}
      <div class={`log${wrap ? " wraps" : ""}`} ref={box} tabIndex={0} role="log" aria-label="Output" onWheel={(e) => e.deltaY < 0 && setFollow(false)}>
        {found && <ol>{found.hits.map((h) => <li class={h.stream}><span class="soft">{shown.length > 1 && `attempt ${h.attempt} `}{h.stream}:{number(h.line)}</span> {h.text}</li>)}
          <li class="soft">{!found.done ? "Searching" : found.hits.length >= maxHits ? `Only the first ${number(maxHits)} matches are shown.` : found.hits.length ? "" : "No line matches."}</li></ol>}
        <div hidden={!!found}>{shown.map((a, i) => <Output key={`${a.number}/${member}`} j={j} a={a} source={source(a)} before={shown[i - 1]} streams={streams} live={a === newest && a.end !== "lost"} drawn={toEnd} />)}</div>
      </div>
    </div>
  );
}

/** ordered keeps the order of arrival, and places early stderr: last if it is the final word of an
 * attempt that has ended, and otherwise first, where it does not interrupt stdout. */
function ordered(pieces: Piece[], over: boolean) {
  const errors = pieces.filter((p) => p.stream === "stderr"), early = errors.filter((p) => p.early), rest = pieces.filter((p) => !early.includes(p));
  return over && early.length === errors.length ? [...rest, ...early] : [...early, ...rest];
}

/** runs joins neighbors of one stream, so that a line that arrived in parts is one line. */
function runs(pieces: Piece[]) {
  const out: { first: Piece; text: string }[] = [];
  for (const p of pieces) {
    const last = out.at(-1);
    if (last?.first.stream === p.stream) last.text += p.text;
    else out.push({ first: p, text: p.text });
  }
  return out;
}

function Output({ j, a, source, before, streams, live, drawn }: { j: Job; a: Attempt; source: Source; before?: Attempt; streams: Stream[]; live: boolean; drawn: () => void }) {
  const { pieces, earlier, error, pruned } = useOutput(source, live, !!j.spec.named && !ended(j.state)), shown = runs(ordered(pieces ?? [], !!a.ended_at).filter((p) => streams.includes(p.stream)));
  useEffect(() => drawn(), [pieces?.length, pieces?.at(-1)?.next, streams.length, a.ended_at]);
  const from = j.checkpoints?.filter((c) => c.attempt < a.number).at(-1), stopped = before?.silent_since || before?.ended_at;
  return (
    <>
      {before && <p class="seam torn"><time>{hms(stopped)}</time> {before.end === "lost" ? `Contact with ${lostOn(before)} was lost. Later output is on its disk, and arrives when it returns.` : `Attempt ${before.number} ended on ${before.worker_id}: ${readable(before.message || before.reason || before.end)}.`}</p>}
      {before && <p class="seam tied"><time>{hms(a.started_at)}</time> Attempt {a.number} on {a.members?.[source.member]?.worker_id ?? a.worker_id}{from ? `, from checkpoint ${from.seq} of ${hms(from.at)}. It repeats ${span(Math.max(0, ms(stopped) - ms(from.at)))} of work.` : "."}</p>}
      {shown.map(({ first, text }, i) => (
        <div class={first.stream}>
          {first.stream === "stderr" && <small class="stream-name" title="The streams are stored separately, so their order is known only for output that arrives while this page is open.">stderr</small>}
          {i === shown.findIndex((r) => r.first.stream === first.stream) && first.from > 0 && (j.spec.named
            ? <p class="seam">The download has {size(first.from)} of earlier {first.stream}.</p>
            : <button class="gap" onClick={() => earlier(first)}>Show earlier {first.stream}: {size(first.from)} more</button>)}
          <pre>{plain(text)}</pre>
        </div>))}
      {pieces && !shown.length && <p class="seam">{pruned ? "Retention has removed this output." : a.end === "lost" ? "No output arrived before the worker was lost." : a.ended_at ? "No output." : "No output yet."}</p>}
      {error && <p class="seam">{pulse.on ? [error.message, error.hint].filter(Boolean).join("; ") : "The output continues when the control plane answers."}</p>}
    </>
  );
}
