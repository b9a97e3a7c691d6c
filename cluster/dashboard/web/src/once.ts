// Every change is safe to send twice. Its request carries an idempotency key, which a repetition uses again until the
// user has been told that the change took effect. A request with other content, or one after that, gets a new key.

const keyTTL = 3_600_000; // in ms; the same request after so long is a new one, even if its answer was lost

/** The keys of unconfirmed requests, by subject. A confirmed change ends all keys of its subject: after a lost "pause"
 * and a confirmed "resume", another "pause" is new. */
const keys = new Map<string, Map<string, { key: string; used: number }>>();
const answered = new Set<string>(); // subjects
let depth = 0; // of the calls of once that are in progress

/** once runs one or more changes as a unit. If it fails, running it again repeats the same keys, also of the steps that succeeded. */
export async function once<T>(changes: () => Promise<T>): Promise<T> {
  depth++;
  try {
    const result = await changes();
    if (depth === 1) answered.forEach((subject) => keys.delete(subject));
    return result;
  } finally {
    if (!--depth) answered.clear();
  }
}

/** keyed calls send with the idempotency key of a request. */
export const keyed = <T>(path: string, content: string, send: (key: string) => Promise<T>) => once(async () => {
  const subject = path.split("/", 4).join("/"), request = `${path} ${content}`; // as in /v1/workers/lab-3
  const own = keys.get(subject) ?? new Map(), old = own.get(request);
  const key: string = old && Date.now() - old.used < keyTTL ? old.key : crypto.getRandomValues(new Uint32Array(4)).join("-");
  keys.set(subject, own.set(request, { key, used: Date.now() }));
  const answer = await send(key);
  answered.add(subject);
  return answer;
});

// The second click of a double click can come after the answer to the first, and land on another button by then.
addEventListener("click", (e) => {
  if (e.detail < 2 || !(e.target as Element).closest?.(".btn.change, .btn.danger")) return;
  e.preventDefault();
  e.stopPropagation();
}, true);
