// Submit a job from the page: new, or as another with changes.
import { createContext } from "preact";
import { useContext, useState } from "preact/hooks";
import type { ArraySpec, Explanation, JobSpec, ScheduleInfo, SubmitResult } from "./api.gen";
import { address, change, get, job, may, Problem, put, who } from "./api";
import { parse } from "./json";
import { useData } from "./live";
import { attempt, Dialog, tell } from "./parts";
import { go, jobPage } from "./route";
import { count, goDuration, line, Plain, size, zone } from "./words";

interface Submit { open: (spec?: Partial<JobSpec>, instead?: string) => void; schedule: () => void }
export const SubmitContext = createContext<Submit>({ open() {}, schedule() {} });
export const useSubmit = () => useContext(SubmitContext);

/** words splits a command line as a shell does, without variables and patterns. */
export function words(line: string): string[] {
  const out: string[] = [];
  let word = "", open = false, quote = "";
  for (let i = 0; i < line.length; i++) {
    const c = line[i]!;
    if (quote) {
      if (c === quote) quote = "";
      else if (c === "\\" && quote === '"' && '"\\$`'.includes(line[i + 1] ?? "")) word += line[++i];
      else word += c;
    } else if (c === "'" || c === '"') {
      quote = c;
      open = true;
    } else if (c === "\\" && i + 1 < line.length) {
      word += line[++i];
      open = true;
    } else if (/\s/.test(c)) {
      if (open || word) out.push(word);
      word = "";
      open = false;
    } else word += c;
  }
  if (quote) throw new Problem(400, `the command has a ${quote} that is not closed`);
  if (open || word) out.push(word);
  return out;
}

const maxListed = 10_000; // indexes of an array that is not one range

/** parseArray reads what entropy submit --array takes: indexes, ranges, steps and a %limit. */
export function parseArray(text: string): ArraySpec {
  const invalid = (why: string) => new Problem(400, `invalid array “${text}”: ${why}`, "use a range (0-99), a list (3,7,9), a step (0-99:10) or a limit (1-10%2)");
  const [list = "", limit, ...rest] = text.split("%"), parts = list.split(","), indices = new Set<number>();
  if (rest.length || (limit !== undefined && !(/^\s*\d+\s*$/.test(limit) && +limit > 0))) throw invalid("% must be followed by a number of at least 1");
  const spec: ArraySpec = limit ? { max_running: +limit } : {};
  for (const part of parts) {
    const [, a, b = a, by = "1"] = part.match(/^\s*(\d{1,9})\s*(?:-\s*(\d{1,9})\s*(?::\s*(\d+)\s*)?)?$/) ?? [], first = Number(a), last = Number(b), step = Number(by);
    if (!(first <= last && step > 0)) throw invalid(`“${part}” is not an index or a range`);
    if (parts.length === 1 && step === 1) return { ...spec, first, last };
    for (let i = first; i <= last; i += step) if (indices.add(i).size > maxListed) throw invalid(`it lists more than ${maxListed} indexes`);
  }
  return { ...spec, indices: [...indices].sort((x, y) => x - y) };
}

/** whole reads a field that must be a whole number. */
export function whole(label: string, text: string) {
  if (!/^\s*-?\d+\s*$/.test(text)) throw new Problem(400, `${label} must be a whole number, not “${text}”`);
  return Number(text);
}

const shell = (argv: string[]) => argv.length === 3 && /^(\/bin\/)?(ba)?sh$/.test(argv[0]!) && argv[1] === "-c";

const hex = (b: ArrayBuffer) => [...new Uint8Array(b)].map((x) => x.toString(16).padStart(2, "0")).join("");
const maxFile = 512e6;

/** upload stores a file by its content. */
async function upload(f: File) {
  if (!crypto.subtle) throw new Problem(0, "a browser sends files only over TLS or on this machine", "use entropy submit --input");
  if (f.size > maxFile) throw new Problem(413, `${f.name} has ${size(f.size)}, more than a page can send`, "use entropy submit --input");
  const sha256 = hex(await crypto.subtle.digest("SHA-256", await f.arrayBuffer()));
  const { sha256: missing } = await change<{ sha256: string[] }>("/v1/blobs/missing", { sha256: [sha256] });
  if (missing?.length) await put(`/v1/blobs/${sha256}`, f.slice(0, f.size, "application/octet-stream"));
  return { path: f.name, sha256, size: f.size };
}

const amount = (r: JobSpec["resources"] | undefined, name: string) => String(r?.[name] ?? "");
const lines = (text: string) => text.split("\n").map((l) => l.trim()).filter(Boolean);

export const pairs = (text: string) => Object.fromEntries(lines(text).map((l) => {
  const i = l.indexOf("=");
  if (i < 1) throw new Problem(400, `“${l}” is not KEY=VALUE`);
  return [l.slice(0, i), l.slice(i + 1)];
}));

const workerLabel = "entropy.worker"; // the required label that names a worker
const ownField = ["cpu", "mem", "gpu"]; // resources
const written = (all: object | undefined, except: string[]) => Object.entries(all ?? {}).filter(([k]) => !except.includes(k)).map((l) => l.join("=")).join("\n");

/** json reads a field that must be JSON. */
export function json(label: string, text: string): unknown {
  try {
    return parse(text);
  } catch {
    throw new Problem(400, `${label} must be valid JSON`);
  }
}

/** replace cancels a job in favor of a new one. If that can never run either, it cancels the new one and returns the reason. */
async function replace(old: string, by: string) {
  const x = await get<Explanation>(job(by, "/explain")), futile = x.never || x.state === "canceled"; // canceled by a call whose answer was lost
  await change(job(futile ? by : old, "/cancel"));
  return futile && `the changed job could never run either${x.never ? `: ${x.summary}` : ""}; it was canceled, and the original job still waits`;
}

export function SubmitDialog({ from, instead, cron = "", close }: { from?: Partial<JobSpec>; instead?: string; cron?: string; close: () => void }) {
  const argv = from?.command ?? [], script = shell(argv);
  const [command, setCommand] = useState(script ? argv[2]! : line(argv)), [inShell, setShell] = useState(script);
  const [f, set] = useState({
    name: from?.name ?? "", queue: from?.queue ?? "", tenant: from?.tenant ?? "", priority: String(from?.priority ?? ""), image: from?.image ?? "",
    cpu: amount(from?.resources, "cpu"), mem: amount(from?.resources, "mem"), gpu: amount(from?.resources, "gpu"), model: from?.gpu ?? "",
    artifacts: (from?.artifacts ?? []).join("\n"), timeout: from?.run_timeout ?? "", attempts: String(from?.retry?.max_attempts ?? ""),
    labels: Object.entries(from?.labels ?? {}).map((l) => l.join("=")).join("\n"), env: Object.entries(from?.env ?? {}).map((l) => l.join("=")).join("\n"), secrets: Object.entries(from?.secrets ?? {}).map((l) => l.join("=")).join("\n"), array: "", cron,
    worker: from?.require?.[workerLabel] ?? "", require: written(from?.require, [workerLabel]), resources: written(from?.resources, ownField), gpuMem: String(from?.gpu_mem ?? ""),
    handler: from?.handler ?? "", anyOf: from?.any_of ? JSON.stringify(from.any_of) : "", nodes: from?.nodes ? JSON.stringify(from.nodes) : "",
  });
  const [files, setFiles] = useState<File[]>([]), [busy, setBusy] = useState("");
  const why = useData<Explanation>(instead ? job(instead, "/explain") : null).data;
  const field = (key: keyof typeof f, label: string, hint = "") => (
    <label>{label}<input value={f[key]} placeholder={hint} onInput={(e) => set({ ...f, [key]: e.currentTarget.value })} /></label>
  );
  const area = (key: keyof typeof f, label: string, hint: string) => (
    <label>{label}<textarea rows={2} value={f[key]} placeholder={hint} onInput={(e) => set({ ...f, [key]: e.currentTarget.value })} /></label>
  );

  const spec = async (): Promise<Partial<JobSpec>> => {
    // what the form does not show stays as it was
    const s = { ...from } as Record<string, unknown>, text = (key: string, v: string) => (v.trim() ? (s[key] = v.trim()) : delete s[key]);
    delete s.retry_of;
    delete s.array;
    s.command = inShell ? ["sh", "-c", command] : words(command);
    if (from?.handler) delete s.command;
    for (const key of ["name", "queue", "tenant", "image"] as const) text(key, f[key]);
    text("gpu", f.model);
    text("gpu_mem", f.gpuMem);
    text("handler", f.handler);
    for (const [key, label, v] of [["any_of", "the alternatives", f.anyOf], ["nodes", "the hosts", f.nodes]] as const)
      if (v.trim()) s[key] = json(label, v);
      else delete s[key];
    text("run_timeout", goDuration(f.timeout));
    if (f.priority.trim()) s.priority = whole("the priority", f.priority);
    else delete s.priority;
    const resources: Record<string, unknown> = pairs(f.resources);
    for (const key of ["cpu", "mem", "gpu"] as const)
      if (f[key].trim()) resources[key] = f[key].trim();
    if (Object.keys(resources).length) s.resources = resources;
    else delete s.resources;
    const listOr = (key: string, v: object) => (Object.keys(v).length ? (s[key] = v) : delete s[key]);
    listOr("artifacts", lines(f.artifacts));
    listOr("labels", pairs(f.labels));
    listOr("require", { ...pairs(f.require), ...(f.worker.trim() && { [workerLabel]: f.worker.trim() }) });
    listOr("env", pairs(f.env));
    listOr("secrets", pairs(f.secrets));
    if (f.attempts.trim()) s.retry = { ...from?.retry, max_attempts: whole("the number of attempts", f.attempts) };
    if (files.length) {
      const sent: { path: string; sha256: string; size: number }[] = [];
      for (const [i, one] of files.entries()) {
        setBusy(`Sending ${one.name}, ${i + 1} of ${files.length}`);
        sent.push(await upload(one));
      }
      s.inputs = [...(from?.inputs ?? []).filter((x) => !sent.some((y) => y.path === x.path)), ...sent];
    }
    return s as Partial<JobSpec>;
  };

  const submit = async (e: Event) => {
    e.preventDefault();
    setBusy("Submitting");
    const many = () => (f.array.trim() ? { array: parseArray(f.array) } : {});
    if (f.cron.trim()) {
      const made = await attempt(async () => change<ScheduleInfo>("/v1/schedules", { schedule: { name: f.name.trim(), cron: f.cron.trim(), zone, ...many(), job: await spec() } }), "scheduled");
      if (made) {
        close();
        go(address("/ui/schedules", { name: made.name }));
      }
    } else {
      const made = await attempt(async () => {
        const { id = "" } = await change<SubmitResult>("/v1/jobs", { spec: await spec(), ...many() });
        return { id, refusal: instead && (await replace(instead, id)) };
      });
      if (made?.refusal) tell(made.refusal, true);
      else if (made) {
        close();
        tell("submitted");
        go(jobPage(made.id));
      }
    }
    setBusy("");
  };

  return (
    <Dialog label="Submit a job" close={close} wide>
      <form class="submit" onSubmit={submit}>
        <h3>{instead ? "Replace the job" : from ? "Run it again, with changes" : cron ? "Create a schedule" : "Submit a job"}</h3>
        {why?.never && why.causes?.map((c) => <p class="need">{Plain(c.text)}.</p>)}
        {from?.handler ? field("handler", "Go handler") : <label>Command<textarea class="mono" rows={3} required value={command} placeholder={inShell ? "make && ./bench > out.txt" : "python3 train.py --epochs 90"} onInput={(e) => setCommand(e.currentTarget.value)} autoFocus /></label>}
        {!from?.handler && <label class="check"><input type="checkbox" checked={inShell} onChange={(e) => setShell(e.currentTarget.checked)} /> Run in a shell (variables, pipes, &&)</label>}
        <div class="grid">
          {field("name", "Name")}{field("queue", "Queue", "default")}{field("tenant", "Tenant", who()?.tenant || "default")}{field("priority", "Priority", "-100 to 100")}
          {field("cpu", "CPUs", "any")}{field("mem", "Memory", "as in 8Gi")}{field("gpu", "GPUs", "none")}{field("model", "GPU model", "as in h100")}
          {field("timeout", "Time limit", "as in 2h")}{field("attempts", "Attempts", "as in 3")}{field("array", "Array", "as in 0-99%10")}{field("cron", "Schedule", "as in 0 3 * * *")}
        </div>
        <details open={!!(instead || from?.require || from?.gpu_mem || from?.any_of || from?.nodes || written(from?.resources, ownField))}><summary>Where it runs</summary>
          <div class="grid two-wide">
            {field("worker", "Worker", "any")}{field("gpuMem", "Memory of each GPU", "as in 40Gi")}{area("require", "Worker must have", "disk=fast")}{area("resources", "Other resources", "license=1")}
            {from?.any_of && area("anyOf", "Alternatives (JSON)", "none")}{from?.nodes && area("nodes", "Hosts (JSON)", "one host")}
          </div>
        </details>
        <details open={!!(from?.artifacts || from?.labels || from?.env || from?.secrets || from?.image)}><summary>Files, labels, variables</summary>
          <div class="grid two-wide">
            {area("artifacts", "Files to keep", "out/*.csv")}{area("labels", "Labels", "team=vision")}{area("env", "Environment variables", "SEED=42")}{area("secrets", "Secrets", "HF_TOKEN=hf")}{field("image", "Container image", "docker.io/library/python:3.13")}
          </div>
          <label>Input files<input type="file" multiple onChange={(e) => setFiles([...(e.currentTarget.files ?? [])])} /></label>
          {(from?.inputs?.length ?? 0) > 0 && <p class="soft">It keeps {count(from!.inputs!.length, "file")} of the earlier job, unless you add one of the same name.</p>}
        </details>
        <div class="btns"><button class="btn first change" type="submit" disabled={!!busy || !may("POST /v1/jobs")}>{busy || (f.cron.trim() ? "Create the schedule" : "Submit")}</button><button class="btn" type="button" onClick={close}>Close</button></div>
      </form>
    </Dialog>
  );
}
