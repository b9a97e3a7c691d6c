// How the pages ask the control plane. Every answer that is an error is a Problem.
import type { Problem as ProblemBody, SessionInfo } from "./api.gen";
import { parse } from "./json";
import { keyed } from "./once";

export class Problem extends Error {
  constructor(readonly status: number, message: string, readonly hint = "", readonly code = "") {
    super(message);
  }
}

/** unreachable is the error when nobody answered. */
export const unreachable = (e: unknown) => e instanceof Problem && e.status === 0;

async function send(method: string, path: string, body?: unknown, signal?: AbortSignal, headers: Record<string, string> = {}): Promise<Response> {
  const init: RequestInit = { method, headers, credentials: "same-origin" };
  if (signal) init.signal = signal;
  if (body instanceof Blob) init.body = body;
  else if (body !== undefined) {
    init.body = JSON.stringify(body);
    init.headers = { ...headers, "Content-Type": "application/json" };
  }
  let answer: Response;
  try {
    answer = await fetch(path, init);
  } catch (e) {
    if (signal?.aborted) throw e;
    throw new Problem(0, "the control plane does not answer", "it may be restarting; the jobs run on");
  }
  if (answer.ok) return answer;
  let p: Partial<ProblemBody> = {};
  try {
    p = await answer.json();
  } catch {
    // not from the control plane: a proxy, say
  }
  throw new Problem(answer.status, p.detail || `${answer.status} ${answer.statusText}`, p.hint, p.code);
}

const whole = <T>(body: Promise<T>, signal?: AbortSignal) => body.catch((e) => {
  throw signal?.aborted ? e : new Problem(0, "the answer of the control plane was cut off", "it may be restarting");
});

export const get = async <T>(path: string, signal?: AbortSignal): Promise<T> => parse<T>(await whole((await send("GET", path, undefined, signal)).text(), signal));

/** beginning returns the first bytes of a file that is not empty. */
export async function beginning(path: string, bytes: number, signal: AbortSignal): Promise<Uint8Array> {
  const answer = await send("GET", path, undefined, signal, { Range: `bytes=0-${bytes - 1}` });
  return new Uint8Array(await whole(answer.arrayBuffer(), signal)).subarray(0, bytes);
}

/** change requests a change. It is safe to send twice, if the body holds no ID or time that differs each time; see once.ts. */
export const change = <T = unknown>(path: string, body: object = {}, method = "POST") => keyed(path, `${method} ${JSON.stringify(body)}`, async (key) => {
  const text = await whole((await send(method, path, body, undefined, { "Idempotency-Key": key })).text());
  return (text ? parse(text) : undefined) as T;
});

export const put = (path: string, body: Blob) => send("PUT", path, body);

/** address writes a path with parameters; those that are empty are left out. */
export function address(path: string, query: Record<string, string | number | boolean | string[] | undefined> = {}): string {
  const q = new URLSearchParams();
  for (const [key, value] of Object.entries(query))
    for (const one of Array.isArray(value) ? value : [value]) if (one !== undefined && one !== "" && one !== false) q.append(key, String(one));
  const text = q.toString();
  return text ? `${path}?${text}` : path;
}

export const job = (id: string, rest = "") => `/v1/jobs/${encodeURIComponent(id)}${rest}`;

let session: SessionInfo | undefined;

export const who = () => session;

/** ownOnly reports whether the caller sees only the jobs of their tenant. Totals still cover the cluster. */
export const ownOnly = () => session?.level === "user";

export async function identify(): Promise<SessionInfo> {
  session = await get<SessionInfo>("/v1/session");
  return session;
}

/** may is the one place that says who may do what: the route that a button uses. */
export const may = (route: string) => session?.may?.includes(route) ?? false;

let readable: RegExp | undefined;

/** reads reports whether who is signed in may ask for a path. */
export function reads(path: string): boolean {
  if (!session?.level || session.level === "admin") return true;
  readable ??= new RegExp(`^(${(session.may ?? []).filter((r) => r.startsWith("GET ")).map((r) => r.slice(4).replace(/\{[^}]*\}|\./g, (m) => (m === "." ? "\\." : m.endsWith("...}") ? ".+" : "[^/]+"))).join("|")})$`);
  return readable.test(path.split("?")[0]!);
}

/** mine reports whether who is signed in has asked for something. */
export const mine = (x: { principal?: string }) => !!session && x.principal === `${session.role}:${session.name}`;
