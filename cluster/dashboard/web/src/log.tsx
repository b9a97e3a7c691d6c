// What a job wrote: all attempts in one stream, with the seams between them in words.
import { useEffect, useRef, useState } from "preact/hooks";
import type { Attempt, Job, LogChunk } from "./api.gen";
import { address, get, job, Problem } from "./api";
import { lostOn, save } from "./jobs";
import { pulse } from "./live";
import { attempt, tell } from "./parts";
import { hms, ms, number, size, span } from "./words";

const first = 64 << 10; // bytes of the end that are shown at once
const most = 5000; // lines that a page holds

type Stream = "stdout" | "stderr";
interface Part { text: string; from: number; next: number; eof: boolean }

const bytes = (data: string | null) => Uint8Array.from(atob(data ?? ""), (c) => c.charCodeAt(0));
// what terminals are told in between is no text
const plain = (s: string) => s.replace(/\x1b(\[[0-9;?]*[ -/]*[@-~]|\][^\x07]*\x07)/g, "").replace(/\r+\n/g, "\n").replace(/[^\n]*\r(?!\n)/g, "");

const piece = (id: string, n: number, member: number, stream: Stream, offset: number, limit: number, wait = "", signal?: AbortSignal) =>
  get<LogChunk>(address(job(id, "/logs"), { stream, attempt: n, member: member || undefined, offset, limit, wait }), signal);

/** useOutput follows the end of one attempt's output. */
function useOutput(id: string, n: number, member: number, stream: Stream, follow: boolean): [Part | undefined, () => Promise<void>, Problem | undefined] {
  const [part, set] = useState<Part>(), [error, fail] = useState<Problem>();
  useEffect(() => {
    const stop = new AbortController(), decoder = new TextDecoder();
    const run = async () => {
      let next = -first, from = -1, text = "";
      for (let failures = 0; !stop.signal.aborted; ) {
        try {
          const c = await piece(id, n, member, stream, next, 1 << 20, from < 0 || !follow ? "" : "25s", stop.signal);
          const b = bytes(c.data);
          if (from < 0) from = c.next - b.length;
          text += decoder.decode(b, { stream: true });
          const lines = text.split("\n");
          if (lines.length > most * 1.5) {
            text = lines.slice(-most).join("\n");
            from = c.next - new TextEncoder().encode(text).length;
          }
          next = c.next;
          failures = 0;
          set({ text, from, next, eof: c.eof });
          fail(undefined);
          if (c.eof || !follow) return;
        } catch (e) {
          if (stop.signal.aborted || !(e instanceof Problem)) return;
          fail(e);
          if (e.status === 404) return;
          await new Promise((r) => setTimeout(r, Math.min(8000, 1000 * 2 ** failures++)));
        }
      }
    };
    set(undefined);
    void run();
    return () => stop.abort();
  }, [id, n, member, stream, follow]);
  const earlier = async () => {
    if (!part || part.from <= 0) return;
    const from = Math.max(0, part.from - 256 * 1024);
    const c = await attempt(() => piece(id, n, member, stream, from, part.from - from));
    if (c) set({ ...part, from, text: new TextDecoder().decode(bytes(c.data)) + part.text });
  };
  return [part, earlier, error];
}

/** find looks through a whole output, piece by piece, for lines with a text. */
async function* find(id: string, n: number, member: number, stream: Stream, text: string): AsyncGenerator<{ line: number; text: string }> {
  const decoder = new TextDecoder(), wanted = text.toLowerCase();
  let rest = "", line = 0;
  for (let at = 0; ; ) {
    const c = await piece(id, n, member, stream, at, 1 << 20), lines = (rest + decoder.decode(bytes(c.data), { stream: true })).split("\n");
    rest = lines.pop()!;
    for (const l of lines) {
      line++;
      if (l.toLowerCase().includes(wanted)) yield { line, text: plain(l) };
    }
    if (c.eof || c.next === at) break;
    at = c.next;
  }
  if (rest.toLowerCase().includes(wanted)) yield { line: line + 1, text: plain(rest) };
}

async function download(j: Job, n: number, member: number, stream: Stream) {
  const all: Uint8Array<ArrayBuffer>[] = [];
  for (let at = 0; ; ) {
    const c = await piece(j.id, n, member, stream, at, 8 << 20);
    all.push(bytes(c.data));
    if (c.eof || c.next === at) break;
    at = c.next;
  }
  save(new Blob(all, { type: "text/plain" }), `${(j.name || j.id).replace(/[^\w.-]+/g, "_")}-${n}${member ? `-member-${member}` : ""}.${stream === "stdout" ? "log" : "errors.log"}`);
}

export function Log({ j }: { j: Job }) {
  const ran = (j.attempts ?? []).filter((a) => a.started_at), [only, setOnly] = useState(0), [stream, setStream] = useState<Stream>();
  const [member, setMember] = useState(0), [wrap, setWrap] = useState(true), [follow, setFollow] = useState(true), [text, setText] = useState("");
  const [found, setFound] = useState<{ n: number; line: number; text: string }[]>();
  const shown = only ? ran.filter((a) => a.number === only) : ran, newest = ran.at(-1);
  const box = useRef<HTMLDivElement>(null);
  const bottom = () => follow && box.current && (box.current.scrollTop = box.current.scrollHeight);
  // errors are shown first where nothing else was written
  useEffect(() => {
    if (!newest || stream) return;
    void piece(j.id, newest.number, 0, "stdout", 0, 1).then(async (c) => {
      const errors = c.next === 0 && ended(j.state) && (await piece(j.id, newest.number, 0, "stderr", 0, 1)).next > 0;
      setStream(errors ? "stderr" : "stdout");
    }, () => setStream("stdout"));
  }, [newest?.number]);
  if (!newest) return <div class="well log-empty">It has not run yet.</div>;
  const search = async (e: Event) => {
    e.preventDefault();
    if (!text.trim()) return setFound(undefined);
    const hits: { n: number; line: number; text: string }[] = [];
    setFound([]);
    await attempt(async () => {
      for (const a of shown)
        for await (const hit of find(j.id, a.number, member, stream ?? "stdout", text.trim())) {
          hits.push({ n: a.number, ...hit });
          if (hits.length % 100 === 1) setFound([...hits]);
          if (hits.length >= 1000) return tell("the first 1,000 lines are shown");
        }
    });
    setFound(hits);
  };
  return (
    <div class="well">
      <form class="tools" onSubmit={search}>
        <input type="search" aria-label="Search the whole log" placeholder="Search the whole log" value={text} onInput={(e) => { setText(e.currentTarget.value); if (!e.currentTarget.value) setFound(undefined); }} />
        <button class="btn small" type="button" aria-pressed={stream === "stderr"} onClick={() => setStream(stream === "stderr" ? "stdout" : "stderr")}>Errors only</button>
        <button class="btn small desk" type="button" aria-pressed={wrap} onClick={() => setWrap(!wrap)}>Wrap</button>
        <button class="btn small" type="button" onClick={() => attempt(() => download(j, only || newest.number, member, stream ?? "stdout"))}>Download</button>
        {!ended(j.state) && <button class="btn small" type="button" aria-pressed={follow} onClick={() => setFollow(!follow)}>Follow</button>}
      </form>
      {ran.length > 1 && <div class="chips attempts"><button class="chip" aria-pressed={!only} onClick={() => setOnly(0)}>All attempts</button>{ran.map((a) => <button class="chip" aria-pressed={only === a.number} onClick={() => setOnly(a.number)}>{a.number}</button>)}</div>}
      {(newest.members?.length ?? 0) > 1 && <div class="chips attempts">{newest.members!.map((m, i) => <button class="chip" aria-pressed={member === i} onClick={() => setMember(i)}>{i} on {m.worker_id}</button>)}</div>}
      <div class={`log${wrap ? " wraps" : ""}`} ref={box} tabIndex={0} role="log" aria-label="Output" onWheel={(e) => e.deltaY < 0 && setFollow(false)}>
        {found ? <ol>{found.map((h) => <li><span class="soft">{shown.length > 1 && `${h.n}:`}{number(h.line)}</span> {h.text}</li>)}{!found.length && <li class="soft">no line has it so far</li>}</ol>
          : stream && shown.map((a, i) => <Output key={`${a.number}${stream}`} j={j} a={a} member={member} before={shown[i - 1]} stream={stream} follow={a === newest && follow} drawn={bottom} />)}
      </div>
    </div>
  );
}

const ended = (s: string) => ["succeeded", "failed", "canceled"].includes(s);

function Output({ j, a, member, before, stream, follow, drawn }: { j: Job; a: Attempt; member: number; before?: Attempt; stream: Stream; follow: boolean; drawn: () => void }) {
  const [part, earlier, error] = useOutput(j.id, a.number, member, stream, follow && !a.ended_at);
  useEffect(() => void drawn(), [part?.next]);
  const from = j.checkpoints?.filter((c) => c.attempt < a.number).at(-1);
  return (
    <>
      {before && <p class="seam torn"><time>{hms(before.silent_since || before.ended_at)}</time> {before.end === "lost" ? `${lostOn(before)} was last heard. What it wrote after that is on its disk and comes when it is back.` : `Attempt ${before.number} ended on ${before.worker_id}: ${before.message || before.reason || before.end}.`}</p>}
      {before && <p class="seam tied"><time>{hms(a.started_at)}</time> Attempt {a.number} on {a.members?.[member]?.worker_id ?? a.worker_id}{from ? `, from checkpoint ${from.seq} of ${hms(from.at)}. ${span(Math.max(0, ms(before.silent_since || before.ended_at) - ms(from.at)))} of work are done again.` : "."}</p>}
      {part && part.from > 0 && <button class="gap" onClick={earlier}>Show earlier output: {size(part.from)} more</button>}
      {part ? <pre>{plain(part.text) || <span class="soft">{part.eof || a.ended_at ? "It wrote nothing here." : "Nothing yet."}</span>}</pre> : error && <p class="seam">{pulse.on ? `${error.message}${error.hint && `; ${error.hint}`}` : "The output goes on when the control plane answers."}</p>}
    </>
  );
}
