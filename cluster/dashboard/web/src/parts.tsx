// The small parts that pages are made of.
import { Component, type ComponentChildren } from "preact";
import { useCallback, useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { may, Problem } from "./api";
import { refresh } from "./live";
import { once } from "./once";
import { odds, Plain, span } from "./words";

type Node = ComponentChildren;

/* The mark of a state: its form says it, its colour only repeats it. */
const ring = <circle cx="7" cy="7" r="5.2" fill="none" stroke="currentColor" stroke-width="1.6" />;
const marks: Record<string, [string, Node]> = {
  scheduled: ["ink-2", <circle cx="7" cy="7" r="5.2" fill="none" stroke="currentColor" stroke-width="1.6" stroke-dasharray="2.2 1.9" />],
  pending: ["ink-2", ring],
  held: ["ink-2", <>{ring}<path d="M5.4 4.8v4.4M8.6 4.8v4.4" stroke="currentColor" stroke-width="1.5" /></>],
  assigned: ["live", <>{ring}<circle cx="7" cy="7" r="1.9" fill="currentColor" /></>],
  running: ["live", <circle cx="7" cy="7" r="5.9" fill="currentColor" />],
  lost: ["heal", <path d="M5.6 1.3a5.9 5.9 0 0 0 0 11.4zM8.4 1.3a5.9 5.9 0 0 1 0 11.4z" fill="currentColor" />],
  retrying: ["heal", <><path d="M11.9 8.6A5.2 5.2 0 1 1 10.6 3.2" fill="none" stroke="currentColor" stroke-width="1.8" /><path d="M12.6.6v4.6H8z" fill="currentColor" /></>],
  succeeded: ["ink-2", <path d="M1.6 7.6l3.6 3.6 7.2-8" fill="none" stroke="currentColor" stroke-width="1.9" />],
  failed: ["need", <path d="M2.2 2.2l9.6 9.6M11.8 2.2l-9.6 9.6" fill="none" stroke="currentColor" stroke-width="2.4" />],
  canceled: ["ink-2", <path d="M1.5 7h11" fill="none" stroke="currentColor" stroke-width="2" />],
  approve: ["need", <><path d="M7 .9L13.1 7 7 13.1.9 7z" fill="none" stroke="currentColor" stroke-width="1.8" /><path d="M7 4v3.4M7 9.1v1.2" stroke="currentColor" stroke-width="1.7" /></>],
  never: ["need", <><circle cx="7" cy="7" r="5.4" fill="none" stroke="currentColor" stroke-width="1.8" /><path d="M3.3 3.3l7.4 7.4" stroke="currentColor" stroke-width="1.8" /></>],
  alive: ["live", <rect x="1.6" y="1.6" width="10.8" height="10.8" fill="currentColor" />],
  away: ["heal", <path d="M1.6 1.6h4.2v10.8H1.6zM8.2 1.6h4.2v10.8H8.2z" fill="currentColor" />],
  left: ["ink-2", <rect x="2.4" y="2.4" width="9.2" height="9.2" fill="none" stroke="currentColor" stroke-width="1.6" />],
  draining: ["heal", <path d="M2.4 2.4h9.2v9.2H2.4zM7 4.4v5M4.8 7.4L7 9.6l2.2-2.2" fill="none" stroke="currentColor" stroke-width="1.5" />],
  quarantined: ["need", <path d="M2.4 2.4h9.2v9.2H2.4zM2.4 11.6l9.2-9.2" fill="none" stroke="currentColor" stroke-width="1.6" />],
};
Object.assign(marks, { awaiting_approval: marks.approve, requested: marks.pending, accepted: marks.assigned, started: marks.running });

export function Mark({ of }: { of: string }) {
  const [color, shape] = marks[of] ?? marks.pending!;
  return <svg class="mark" viewBox="0 0 14 14" aria-hidden="true" style={{ color: `var(--${color})` }}>{shape}</svg>;
}

export function State({ of, word }: { of: string; word?: string }) {
  return <span class="state"><Mark of={of} /><span class={of === "failed" || of === "never" ? "need" : ""}>{word ?? of.replaceAll("_", " ")}</span></span>;
}

/** step is how strong a surprise is shown: below 5 bits, 5, 7.5, 10, 15, 20 and more. */
export const step = (bits: number) => [5, 7.5, 10, 15, 20].filter((b) => bits >= b).length;

export const Bits = ({ of }: { of: number }) => <span class={`bits b${step(of)}`} title={`${of.toFixed(1)} bits: ${of < 40 ? `by chance once in ${odds(of)}` : "never by chance"}`}>{of.toFixed(1)}</span>;

export interface Usual { low: number; half: number; high: number }

/** Beside draws how long something took on the band of what is usual for its name. */
export function Beside({ took, usual, alive, width = 120 }: { took: number; usual?: Usual; alive: boolean; width?: number }) {
  if (!usual?.high) return null;
  const max = Math.max(usual.high * 1.12, took * 1.02), x = (v: number) => +((v / max) * width).toFixed(1), over = took > usual.high * 1.5; // one in twenty is beyond the band
  return (
    <svg width={width} height="14" role="img" aria-label={`${span(took)}; usually ${span(usual.low)} to ${span(usual.high)}`}>
      <title>Usually {span(usual.low)} to {span(usual.high)}</title>
      <rect x={x(usual.low)} y="2" width={Math.max(2, x(usual.high - usual.low))} height="10" fill="var(--line)" />
      <path d={`M0 7H${Math.max(1, x(took))}`} stroke={`var(--${over ? "need" : alive ? "live" : "thread"})`} stroke-width="4" />
      <path d={`M${x(usual.half)} 1v12`} stroke="var(--ink)" />
    </svg>
  );
}

/** useWidth measures an element, for charts that fill it. */
export function useWidth(): [(el: HTMLElement | null) => void, number] {
  const [width, set] = useState(0), watch = useRef<ResizeObserver>(undefined);
  const ref = useCallback((el: HTMLElement | null) => {
    watch.current?.disconnect();
    if (!el) return;
    set(el.clientWidth);
    watch.current = new ResizeObserver(() => set(el.clientWidth));
    watch.current.observe(el);
  }, []);
  return [ref, width];
}

/** usePhone reports whether the screen has the width of a phone. */
export function usePhone() {
  const [query] = useState(() => matchMedia("(max-width: 900px)")), [phone, set] = useState(query.matches);
  useEffect(() => {
    const changed = () => set(query.matches);
    query.addEventListener("change", changed);
    return () => query.removeEventListener("change", changed);
  }, []);
  return phone;
}

/** Guard confines an exception of the components inside it, so that the rest of the page stands. */
export class Guard extends Component<{ children: Node }, { error?: unknown }> {
  state: { error?: unknown } = {};
  componentDidCatch(error: unknown) {
    reportError(error);
    this.setState({ error });
  }
  render() {
    if (!this.state.error) return this.props.children;
    return <div class="frame fault whole" role="alert"><h3>This part cannot be shown</h3><p>The console has a bug; jobs are not affected. {String(this.state.error)}</p><button class="btn" onClick={() => this.setState({ error: undefined })}>Try again</button></div>;
  }
}

export function Section({ title, aside, children, class: c = "" }: { title: Node; aside?: Node; children: Node; class?: string }) {
  return <section class={c}><header><h2>{title}</h2>{aside}</header><Guard>{children}</Guard></section>;
}

/** Empty says what is not there, why, and what comes next. */
export function Empty({ title, children, command }: { title: string; children?: Node; command?: string }) {
  return <div class="frame"><h3>{title}</h3>{children && <p>{children}</p>}{command && <Command text={command} />}</div>;
}

export function Command({ text }: { text: string }) {
  return <div class="well copy"><code class="mono wraps">{text}</code><CopyButton text={text} /></div>;
}

export function CopyButton({ text, small = "Copy" }: { text: string; small?: string }) {
  const [done, set] = useState(false);
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
    } catch {
      // without TLS browsers keep the clipboard to themselves: the old way still works
      const area = document.createElement("textarea");
      area.value = text;
      document.body.append(area);
      area.select();
      document.execCommand("copy");
      area.remove();
    }
    set(true);
    setTimeout(() => set(false), 1500);
  };
  return <button class="btn small" onClick={copy}>{done ? "Copied" : small}</button>;
}

/** Loading is shown only when something takes long. */
export function Loading() {
  const [late, set] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => set(true), 300);
    return () => clearTimeout(timer);
  }, []);
  return late ? <div class="wait" role="status" aria-label="Loading">{[...Array(8)].map(() => <i />)}</div> : <div class="wait" />;
}

export function Failure({ error, title }: { error: Problem; title?: string }) {
  return <div class="frame" role="alert"><h3>{title ?? "This cannot be shown"}</h3><p>{error.message}{error.hint && <>; {error.hint}</>}</p></div>;
}

/* One message at a time, at the foot of the page: what came of a change. */
let say: (text: string, bad?: boolean) => void = () => {};
/* A modal dialog covers that message, so the newest open dialog shows errors itself. */
const dialogs: ((error: string) => void)[] = [];
export const tell = (text: string, bad = false) => (bad && dialogs.length ? dialogs.at(-1)!(text) : say(text, bad));

export function Message() {
  const [it, set] = useState<{ text: string; bad: boolean }>();
  useEffect(() => {
    let timer = 0;
    say = (text, bad = false) => {
      set({ text, bad });
      clearTimeout(timer);
      timer = setTimeout(() => set(undefined), bad ? 12_000 : 5000) as unknown as number;
    };
  }, []);
  return <div class={`message${it ? " on" : ""}${it?.bad ? " bad" : ""}`} role="status" aria-live="polite">{it?.text}{it && <button class="btn small" onClick={() => set(undefined)}>Close</button>}</div>;
}

/** attempt carries out one or more changes as a unit, and reports the outcome. */
export async function attempt<T>(what: () => Promise<T>, done?: string | ((v: T) => string)): Promise<T | undefined> {
  dialogs.at(-1)?.("");
  try {
    const v = await once(what);
    if (done) tell(typeof done === "string" ? done : done(v));
    refresh();
    return v;
  } catch (e) {
    if (!(e instanceof Problem)) throw e;
    tell(e.hint ? `${e.message}; ${e.hint}` : e.message, true);
  }
}

/** Do is a button for a route: it is there for who may use it. */
export function Do({ route, run, children, first, plain, small, title }: { route: string; run: () => unknown; children: Node; first?: boolean; plain?: boolean; small?: boolean; title?: string }) {
  const [busy, set] = useState(false);
  if (!may(route)) return null;
  const press = async (e: Event) => {
    e.stopPropagation();
    set(true);
    try {
      await run();
    } finally {
      set(false);
    }
  };
  return <button class={`btn change${first ? " first" : ""}${plain ? " plain" : ""}${small ? " small" : ""}`} disabled={busy} title={title} onClick={press}>{children}</button>;
}

/* A question before something that cannot be taken back. */
interface Question { title: string; text: Node; yes: string; no: string; answer: (yes: boolean) => void }
let put: (q: Question) => void = () => {};

/** ask shows a question and returns whether the answer was yes. */
export const ask = (title: string, text: Node, yes: string, no = "Go back") => new Promise<boolean>((answer) => put({ title, text, yes, no, answer }));

export function Ask() {
  const [q, set] = useState<Question>();
  useEffect(() => void (put = set), []);
  const end = (yes: boolean) => {
    set(undefined);
    setTimeout(() => q?.answer(yes)); // once the dialog is gone, so that an error is not shown in it
  };
  return q ? (
    <Dialog label={q.title} close={() => end(false)}>
      <div class="question"><h3>{q.title}</h3><p>{q.text}</p><div class="btns"><button class="btn danger" onClick={() => end(true)}>{q.yes}</button><button class="btn" onClick={() => end(false)} autoFocus>{q.no}</button></div></div>
    </Dialog>
  ) : null;
}

/** Dialog is modal. A click beside it closes it, unless it holds a form, whose input would be lost. */
export function Dialog({ label, close, children, wide }: { label: string; close: () => void; children: Node; wide?: boolean }) {
  const ref = useRef<HTMLDialogElement>(null), [error, fail] = useState("");
  useLayoutEffect(() => {
    const before = document.activeElement as HTMLElement | null;
    ref.current?.showModal();
    dialogs.push(fail);
    return () => {
      dialogs.splice(dialogs.indexOf(fail), 1);
      before?.focus?.();
    };
  }, []);
  return (
    <dialog ref={ref} aria-label={label} class={wide ? "wide" : ""} onCancel={(e) => { e.preventDefault(); close(); }} onMouseDown={(e) => e.target === ref.current && e.detail < 2 && !ref.current?.querySelector("form") && close()}>
      <Guard>{children}</Guard>
      {error && <p class="banner need" role="alert">{Plain(error)}</p>}
    </dialog>
  );
}
