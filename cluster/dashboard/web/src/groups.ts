// In the job list, the calls of a pool and the actors of a kind are one row. The server sends the oldest job of each group.
import type { Job, JobGroup, JobPage } from "./api.gen";
import { filterOf } from "./filter";
import { here } from "./route";

/** Listed is a row of the job list. A group has the counts of an array, but no page and no ID that commands accept. */
export type Listed = Job & { group?: JobGroup };

const precedence = ["running", "assigned", "lost", "retrying", "pending", "scheduled", "failed", "canceled"]; // as for an array

/** kindOf is the kind of a group of actors; undefined for a pool. */
export const kindOf = (g: JobGroup) => g.label.match(/^entropy\.kind=(.*)/)?.[1];

/** wordOf returns the words for a row's states. A call's job succeeds even if the call raises, so a pool's row claims no success.
 * A scheduled actor is not waiting to start. */
export const wordOf = (j: Listed) => (state: string) =>
  !j.group ? state : kindOf(j.group) ? (state === "scheduled" ? "alive" : state) : state === "succeeded" ? "finished" : state;

/** asGroup returns the row of the group that a listed job stands for, if any. */
export function asGroup(j: Job, page: JobPage): Listed | undefined {
  const group = Object.hasOwn(page.groups ?? {}, j.id) ? page.groups?.[j.id] : undefined;
  if (!group) return undefined;
  const state = precedence.find((s) => group.states?.[s]) ?? "succeeded", array = { count: group.count, states: group.states, held: group.held, first: 0, last: 0 };
  return { ...j, group, array, state, name: kindOf(group) ?? j.name, number: null, started_at: null, worker_id: null, expected: undefined, stopped: false };
}

/** membersOf narrows a filter to the jobs of a group or an array. */
export function membersOf(j: Listed, filter = filterOf(here().query)) {
  const q = new URLSearchParams(filter);
  if (j.group) q.append("label", j.group.label);
  for (const [key, value] of Object.entries(j.group ? { tenant: j.tenant } : { array: j.id, sort: "number" })) q.set(key, value);
  return q;
}
