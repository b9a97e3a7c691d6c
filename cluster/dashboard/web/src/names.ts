// Messages and events refer to jobs by ID. The console shows a generated ID as the job's number and name.
import { useEffect, useReducer } from "preact/hooks";
import type { Job } from "./api.gen";
import { get, job, unreachable } from "./api";

const batch = 20; // jobs that are requested at once
const kept = 5000; // jobs that are remembered

type Known = Pick<Job, "number" | "name">;
const known = new Map<string, Known | undefined>(); // undefined: the ID is not a job that the caller can see
const wanted = new Set<string>();
let redraw = () => {}, busy = false;

/** lookUp returns what is known of a job so far. If that is nothing, the page is drawn again when the job has been read. */
function lookUp(id: string) {
  if (!known.has(id)) {
    wanted.add(id);
    if (!busy) setTimeout(readWanted);
    busy = true;
  }
  return known.get(id);
}

/** readWanted reads one batch. The redraw requests the next, so IDs that have left the screen are never read. */
async function readWanted() {
  if (known.size > kept) known.clear();
  let answered = true;
  await Promise.all([...wanted].slice(0, batch).map((id) => get<Job>(job(id)).then(
    ({ number, name }) => known.set(id, { number, name }),
    (e) => (unreachable(e) ? (answered = false) : known.set(id, undefined)),
  )));
  wanted.clear();
  busy = false;
  if (answered) redraw();
}

/** useNames redraws the console's root when jobs have been read. */
export function useNames() {
  const [, draw] = useReducer((n: number) => n + 1, 0);
  useEffect(() => void (redraw = () => draw(0)), []);
}

// A generated ID as a word of its own, with the index of an array member.
const generated = /(?<=^|[ (])([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|actor-[0-9a-f]{40}-\d+)(\.\d+)?(?=$|[ ,;:)]|\.( |$))/g;

/** withNames replaces the generated job IDs in a message, as in "job 17 (train)". In a command, only the number appears.
 * A number can also be the ID of another job, so a command that changes the job gets the exact form, '#17'. */
export const withNames = (text: string) => text.replace(generated, (whole: string, id: string, index = "", _, at: number) => {
  const before = text.slice(0, at), j = /\b(action|assignment|event) $/.test(before) ? undefined : lookUp(id);
  if (!j?.number) return whole;
  const number = `${j.number}${index}`, verb = before.match(/\bentropy ([a-z]+)( [a-z-]+( \d+)?)* $/)?.[1];
  if (verb) return /^(explain|job|logs|artifacts|fetch)$/.test(verb) ? number : `'#${number}'`;
  if (/\bmember $/.test(before)) return number;
  return `${/\b(job|array) $/i.test(before) ? "" : "job "}${number}${j.name ? ` (${j.name})` : ""}`;
});

/** refOf is the short name of a job on the command line. */
export const refOf = (j: Job) => (j.number ? String(j.number) : withNames(`member ${j.id}`).slice("member ".length));

/** nameOf is a job's name or, if it has none, its number. */
export const nameOf = (j: Job) => j.name || `job ${refOf(j)}`;

/** fileOf is the stem of a file that is downloaded from a job. */
export const fileOf = (j: Job) => j.name || `job-${refOf(j)}`;
