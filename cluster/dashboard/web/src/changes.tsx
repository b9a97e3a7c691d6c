// The files that a job wrote in its project or in the copy of its directory.
import type { FileDelivery, Job } from "./api.gen";
import { refOf } from "./names";
import { Command } from "./parts";
import { count, Plain, size } from "./words";

const deliveries = (j: Job) => (j.files_deleted_at ? [] : j.attempts?.findLast((a) => a.deliveries?.length)?.deliveries ?? []);

/** describe leaves out why files are missing, which the list of files reports. */
function describe({ changes, pending, problem, recovered }: FileDelivery): string[] {
  if (pending) return [problem || "Its files are in transit"];
  return changes ? [`${recovered ? "Recovered" : "It changed"} ${count(changes.files ?? 0, "file")} (${size(changes.size ?? 0)})`] : [];
}

/** changesOf is the changed files of a job, if there are any. */
export const changesOf = (j: Job) => deliveries(j).find((d) => d.changes?.files)?.changes;

/** showInPlace says how a job that runs in the user's directory gets its files into the console. */
const showInPlace = ({ spec }: Job) => (spec.here ? "To see them all here, submit it with --project . to run it in a copy." : "To see them all here, submit it with --ship.");

/** Changes describes what a job wrote, and how to get it. */
export function Changes({ j }: { j: Job }) {
  const placed = j.spec.here ?? j.spec.batch;
  if (!j.spec.project && placed) return <p class="soft wraps">It writes its files directly to <span class="mono">{placed.dir.path}</span>. {showInPlace(j)}</p>;
  if (j.files_deleted_at || (!j.spec.project && !deliveries(j).length)) return null;
  const lines = deliveries(j).flatMap(describe);
  return <>
    {lines.map((text) => <p class="wraps">{Plain(text)}.</p>)}
    <p class="soft">To get its files, run this in your directory:</p>
    <Command text={`entropy ${j.spec.batch ? "slurm " : ""}fetch ${refOf(j)}`} />
  </>;
}

/** noArtifacts is the text for a job that names no artifacts; "" if Changes describes its files. */
export const noArtifacts = (j: Job) => (j.spec.project || j.spec.here || j.spec.batch || deliveries(j).length ? "" : "It has saved no files.");
