// What is usual for the jobs of a name: learned by the analyzer.
import { useEffect, useReducer } from "preact/hooks";
import type { EntropySeries } from "./api.gen";
import { get, reads } from "./api";
import type { Usual } from "./parts";

const keep = 5 * 60_000;
const known = new Map<string, { at: number; value?: Usual }>();
const watchers = new Set<() => void>();

/** quantile finds where a share of the normal durations ends, in ms. */
function quantile(s: EntropySeries, share: number): number {
  let sum = 0;
  for (const b of s.buckets ?? []) {
    if (sum + b.baseline >= share) return b.from_ms + (b.to_ms - b.from_ms) * ((share - sum) / Math.max(b.baseline, 1e-9));
    sum += b.baseline;
  }
  return s.baseline_p95_ms;
}

export const usualOf = (s: EntropySeries): Usual | undefined => (s.n >= 5 && s.baseline_p95_ms ? { low: quantile(s, 0.05), half: s.baseline_p50_ms, high: s.baseline_p95_ms } : undefined);

async function learn(name: string) {
  if (!reads("/v1/entropy/series/x/attempt")) return;
  known.set(name, { at: Date.now(), value: known.get(name)?.value });
  try {
    known.set(name, { at: Date.now(), value: usualOf(await get<EntropySeries>(`/v1/entropy/series/${encodeURIComponent("jobs:" + name)}/attempt?optional=true`)) });
    watchers.forEach((f) => f());
  } catch {
    // nothing is known of it yet
  }
}

/** useUsual returns what is usual for names, as far as it is known by now. */
export function useUsual(names: string[]): (name: string | null) => Usual | undefined {
  const [, draw] = useReducer((n: number) => n + 1, 0);
  useEffect(() => {
    const f = () => draw(0);
    watchers.add(f);
    return () => void watchers.delete(f);
  }, []);
  const wanted = [...new Set(names)].filter((n) => n && Date.now() - (known.get(n)?.at ?? 0) > keep).slice(0, 20);
  useEffect(() => wanted.forEach((n) => void learn(n)), [wanted.join("\0")]);
  return (name) => known.get(name ?? "")?.value;
}
