// Edit a job or an array that has not finished.
import { useState } from "preact/hooks";
import type { EditResult, Job } from "./api.gen";
import { change, job, may, Problem } from "./api";
import { attempt, Dialog } from "./parts";
import { pairs, whole, words } from "./submit";
import { count, goDuration, line } from "./words";

const fieldsOf = ({ spec: s, array }: Job) => ({
  command: line(s.command ?? []), name: s.name ?? "", queue: s.queue ?? "", run_timeout: String(s.run_timeout ?? ""), env: "",
  cpu: String(s.resources?.cpu ?? ""), mem: String(s.resources?.mem ?? ""), gpu: String(s.resources?.gpu ?? ""),
  max_running: String(array?.max_running ?? ""), max_failures: String(array?.max_failures ?? ""),
});
type Fields = ReturnType<typeof fieldsOf>;

/** request returns an edit of only the fields that the user has changed. An empty field removes its setting. */
function request(old: Fields, next: Fields) {
  const resources: Record<string, unknown> = {}, set: Record<string, unknown> = { resources }, limits: Record<string, number> = {}, clear: string[] = [];
  for (const key of Object.keys(old) as (keyof Fields)[]) {
    const text = next[key].trim();
    if (text === old[key].trim()) continue;
    if (key === "max_running" || key === "max_failures") limits[key] = whole("the limit", text || "0");
    else if (key === "cpu" || key === "mem" || key === "gpu") resources[key] = text || 0;
    else if (key === "env") set.env = pairs(text);
    else {
      clear.push(key);
      if (text) set[key] = key === "command" ? words(text) : key === "run_timeout" ? goDuration(text) : text;
    }
  }
  return { change: { set, clear }, ...limits };
}

function EditDialog({ j, close }: { j: Job; close: () => void }) {
  const [old] = useState(fieldsOf(j)), [f, set] = useState(old), [busy, setBusy] = useState(false);
  const bind = (key: keyof Fields) => ({ value: f[key], onInput: (e: { currentTarget: { value: string } }) => set({ ...f, [key]: e.currentTarget.value }) });
  const field = (key: keyof Fields, label: string, hint = "") => <label>{label}<input placeholder={hint} {...bind(key)} /></label>;
  const save = async (e: Event) => {
    e.preventDefault();
    setBusy(true);
    const result = await attempt(async () => {
      const r = await change<EditResult>(job(j.id, "/edit"), request(old, f));
      if (r.problems?.length) throw new Problem(409, `the edit applies to later attempts, but ${r.problems.join("; ")}`);
      return r;
    }, (r) => `edited ${count(r.changed, "job")}`);
    setBusy(false);
    if (result) close();
  };
  return (
    <Dialog label="Edit the job" close={close} wide>
      <form class="submit" onSubmit={save}>
        <h3>{j.array ? "Edit the unfinished members" : "Edit the job"}</h3>
        <p class="soft">A running attempt gets a new time limit at once. Other changes apply to the next attempt.</p>
        {!j.spec.handler && !j.spec.batch && <label>Command<textarea class="mono" rows={3} {...bind("command")} /></label>}
        <div class="grid">
          {field("run_timeout", "Time limit", "none")}{field("cpu", "CPUs", "any")}{field("mem", "Memory", "as in 8Gi")}{field("gpu", "GPUs", "none")}
          {field("name", "Name")}{field("queue", "Queue", "default")}
          {j.array && <>{field("max_running", "Running at once", "no limit")}{field("max_failures", "Hold after failures", "no limit")}</>}
        </div>
        <label>Variables to set<textarea rows={2} placeholder="SEED=42" {...bind("env")} /></label>
        <div class="btns"><button class="btn first change" type="submit" disabled={busy}>Save</button><button class="btn" type="button" onClick={close}>Close</button></div>
      </form>
    </Dialog>
  );
}

export function Edit({ j }: { j: Job }) {
  const [open, setOpen] = useState(false);
  if (!may("POST /v1/jobs/{id}/edit")) return null;
  return <><button class="btn change" onClick={() => setOpen(true)}>Edit</button>{open && <EditDialog j={j} close={() => setOpen(false)} />}</>;
}
