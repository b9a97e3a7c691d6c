// What is new: one open question to the control plane tells all parts of a page that
// something has changed. An idle fabric costs a question in half a minute.
import { useEffect, useReducer, useRef } from "preact/hooks";
import type { EventPage } from "./api.gen";
import { get, Problem, reads, unreachable } from "./api";
import { displaces, postponed } from "./pointer";

const settle = 2000; // between two looks of a busy fabric, in ms
const waits = [1, 2, 4, 8, 15]; // seconds before the next try

export const pulse = {
  on: true,
  heard: Date.now(), // the last answer
  position: "",
  next: 0, // when the next try is made, while nobody answers
  signedOut: false,
};

const watchers = new Set<() => void>(); // of the pulse
const followers = new Set<() => void>(); // of what changed

const tell = (all: Set<() => void>) => all.forEach((f) => f());

/** refresh has everything on the page asked anew. */
export const refresh = () => tell(followers);

export function signOut() {
  pulse.signedOut = true;
  tell(watchers);
}

let hurry = () => {};
export const tryNow = () => hurry();

const pause = (ms: number) =>
  new Promise<void>((done) => {
    const timer = setTimeout(done, ms);
    hurry = () => {
      clearTimeout(timer);
      done();
    };
  });

const shown = () =>
  new Promise<void>((done) => {
    if (!document.hidden) return done();
    const look = () => {
      if (document.hidden) return;
      document.removeEventListener("visibilitychange", look);
      done();
    };
    document.addEventListener("visibilitychange", look);
  });

/** begin notes where the fabric is; the page then asks for the rest, and misses nothing. */
export const begin = async () => void (pulse.position = (await get<EventPage>("/v1/events?latest=true")).next);

/** listen runs as long as the page does. */
export async function listen() {
  for (let failures = 0; !pulse.signedOut; ) {
    await shown();
    try {
      const now = await get<EventPage>("/v1/events?latest=true");
      const changed = now.next !== pulse.position || !pulse.on;
      Object.assign(pulse, { on: true, heard: Date.now(), position: now.next });
      failures = 0;
      tell(watchers);
      if (changed) {
        refresh();
        await pause(settle);
      } else {
        await get<EventPage>(`/v1/events?after=${now.next}&limit=1&wait=25s`);
        pulse.heard = Date.now();
      }
    } catch (e) {
      if (e instanceof Problem && e.status === 401) return signOut();
      const wait = waits[Math.min(failures++, waits.length - 1)]! * 1000;
      if (unreachable(e) || failures > 1) Object.assign(pulse, { on: false, next: Date.now() + wait });
      tell(watchers);
      await pause(wait);
    }
  }
}

/** usePulse draws a part anew when the connection changes, and every so often. */
export function usePulse(every = 0) {
  const [, draw] = useReducer((n: number) => n + 1, 0);
  useEffect(() => {
    const f = () => draw(0);
    watchers.add(f);
    const timer = every ? setInterval(f, every) : 0;
    return () => {
      watchers.delete(f);
      clearInterval(timer);
    };
  }, []);
  return pulse;
}

export interface Data<T> {
  data?: T;
  error?: Problem;
  stale?: boolean; // data answers an earlier path
}

/** Source is one question, shared by all parts of a page that ask it. */
class Source {
  shown?: Data<unknown>;
  private latest?: Data<unknown>;
  readonly users = new Set<() => void>();
  private busy = false;
  private wanted = false;
  private asked = 0;
  private cost = 0; // of the last request, in ms
  private timer = 0;
  readonly stop = new AbortController(); // spares the server a search that nobody waits for

  constructor(readonly path: string) {}

  load = async () => {
    if (this.busy) return void (this.wanted = true);
    this.busy = true;
    this.asked = Date.now();
    try {
      this.latest = { data: await get(this.path, this.stop.signal) };
    } catch (e) {
      if (this.stop.signal.aborted) return;
      if (!(e instanceof Problem)) throw e;
      this.latest = { error: e, data: unreachable(e) ? this.latest?.data : undefined };
      if (e.status === 401) signOut();
    }
    this.busy = false;
    this.cost = Date.now() - this.asked;
    void this.show();
    if (this.wanted) {
      this.wanted = false;
      this.follow();
    }
  };

  /** show draws the latest answer, unless that would move a button from under the pointer. */
  private show = async () => {
    const before = this.shown, waited = postponed.delete(this.show), draw = (it?: Data<unknown>) => {
      this.shown = it;
      tell(this.users);
    };
    if ((await displaces(() => draw(this.latest))) && before) {
      draw(before);
      postponed.add(this.show);
    }
    if (waited !== postponed.has(this.show)) tell(watchers);
  };

  /** follow reloads after a change. An expensive request waits, so that it takes at most a fifth of the server's time. */
  follow = () => {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.users.size && this.load(), Math.max(0, this.asked + Math.min(5 * this.cost, 15_000) - Date.now()));
  };

  older = (age: number) => Date.now() - this.asked >= age;
}

const sources = new Map<string, Source>();
followers.add(() => sources.forEach((s) => s.follow()));

const hidden: Data<never> = { error: new Problem(403, "your role cannot see this", "an admin can give you another: entropy user set") };

/** useData requests a path, and again when the cluster has changed or some time has passed.
 * It keeps its data while nobody answers. With keep, it returns the answer to the previous
 * path, marked as stale, until the new one arrives. */
export function useData<T>(wanted: string | null, every = 30_000, keep = false): Data<T> {
  const path = wanted && reads(wanted) ? wanted : null;
  const [, draw] = useReducer((n: number) => n + 1, 0);
  const last = useRef<Data<T>>(undefined);
  useEffect(() => {
    if (!path) return;
    let s = sources.get(path);
    if (!s) sources.set(path, (s = new Source(path)));
    const f = () => draw(0);
    s.users.add(f);
    if (s.older(1000)) void s.load();
    else f();
    const timer = setInterval(() => !document.hidden && pulse.on && s.older(every * 0.9) && s.load(), every);
    return () => {
      clearInterval(timer);
      s.users.delete(f);
      if (s.users.size) return;
      sources.delete(path);
      s.stop.abort();
    };
  }, [path]);
  const s = path ? sources.get(path) : undefined;
  if (!path) return wanted ? hidden : {};
  if (s?.shown) return (last.current = s.shown as Data<T>);
  return keep && last.current ? { data: last.current.data, stale: true } : {};
}
