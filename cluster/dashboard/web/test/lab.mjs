// The clusters that the browser journeys visit: real processes of the program in ENTROPY,
// with their data under LAB.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, openSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

const { ENTROPY, LAB } = process.env;
/** patience only ends a journey that hangs; no verdict depends on it. */
export const patience = Number(process.env.PATIENCE ?? 60_000);

/** until repeats a check until it no longer throws, and returns its result. */
export async function until(check) {
  for (const end = Date.now() + patience; ; await pause(100))
    try {
      return await check();
    } catch (e) {
      if (Date.now() > end) throw e;
    }
}

/** descendants returns the IDs of all processes below one. */
function descendants(pid) {
  try {
    const children = readdirSync(`/proc/${pid}/task`).flatMap((t) => readFileSync(`/proc/${pid}/task/${t}/children`, "utf8").split(" ").filter(Boolean).map(Number));
    return [...children, ...children.flatMap(descendants)];
  } catch {
    return []; // it has ended
  }
}

function kill(pids) {
  for (const pid of pids)
    try {
      process.kill(pid, "SIGKILL");
    } catch {
      // it has ended
    }
}

export class Lab {
  processes = new Set();
  orphans = []; // supervisors and jobs that outlive a restart
  sockets = new Set();
  cut = false;

  constructor(name, flags = []) {
    this.dir = `${LAB}/${name}`;
    this.cwd = this.dir; // of commands
    this.flags = process.getuid() === 0 ? flags : ["--run-as", "worker", ...flags]; // the lab's users run jobs
    this.env = { ...process.env, HOME: this.dir, XDG_CONFIG_HOME: `${this.dir}/config`, XDG_STATE_HOME: `${this.dir}/state`, ENTROPY_TOKEN_FILE: `${this.dir}/data/admin.token` };
    mkdirSync(this.dir, { recursive: true });
  }

  spawn(...args) {
    const p = spawn(ENTROPY, args, { env: this.env, cwd: this.dir, stdio: ["ignore", "pipe", openSync(`${this.dir}/log`, "a")] });
    p.said = "";
    p.stdout.on("data", (b) => (p.said += b));
    this.processes.add(p);
    p.on("exit", () => this.processes.delete(p));
    return p;
  }

  async run(...args) {
    return (await promisify(execFile)(ENTROPY, args, { env: this.env, cwd: this.cwd, timeout: 3 * patience, maxBuffer: 1 << 28 })).stdout.trim();
  }

  /** api sends a request as the admin, or as a user of the lab. */
  async api(path, body, user) {
    const token = readFileSync(user ? `${this.dir}/${user}.token` : this.env.ENTROPY_TOKEN_FILE, "utf8").trim();
    const r = await fetch(this.server + path, { method: body ? "POST" : "GET", ...(body && { body: JSON.stringify(body) }), headers: { Authorization: `Bearer ${token}`, "Content-Type": "application/json", Connection: "close" } });
    if (!r.ok) throw new Error(`${path}: ${await r.text()}`);
    return r.json();
  }

  async start() {
    this.up = this.spawn("up", "--data", `${this.dir}/data`, "--listen", "127.0.0.1:0", "--nats-listen", "127.0.0.1:0", "--no-discovery", "--no-gossip", "--container-runtime", "none", "--slots", "6", "--name", "lab-1", ...this.flags);
    this.env.ENTROPY_SERVER = this.server = await until(() => this.up.said.match(/(https?:\/\/127\.0\.0\.1:\d+)\/#login=/)[1]);
    await until(async () => (await this.run("workers")).match(/lab-1 +alive/)[0]);
  }

  async restart() {
    this.orphans.push(...descendants(this.up.pid));
    this.up.kill("SIGTERM");
    await once(this.up, "exit");
    await this.start();
  }

  /** crash kills only one process, such as a worker's agent. Its supervisor and jobs run on. */
  async crash(p) {
    this.orphans.push(...descendants(p.pid));
    p.kill("SIGKILL");
    await once(p, "exit");
  }

  /** wire opens an address for the browser that survives a restart, and that can be cut. */
  async wire() {
    this.relay = createServer((from) => {
      if (this.cut) return void from.destroy();
      const to = connect(Number(new URL(this.server).port), "127.0.0.1");
      for (const [a, b] of [[from, to], [to, from]]) {
        this.sockets.add(a.setNoDelay(true));
        a.on("error", () => b.destroy()).on("close", () => { this.sockets.delete(a); b.end(); }).pipe(b);
      }
    }).listen(0, "127.0.0.1");
    await once(this.relay, "listening");
    this.origin = `http://127.0.0.1:${this.relay.address().port}`;
  }

  setCut(cut) {
    this.cut = cut;
    if (cut) this.sockets.forEach((s) => s.destroy());
  }

  /** link returns a sign-in link of the admin or a user. */
  async link(user) {
    return this.origin + (await this.api("/v1/logins", {}, user)).path;
  }

  async addUser(name, ...flags) {
    writeFileSync(`${this.dir}/${name}.token`, await this.run("user", "add", name, ...flags), { mode: 0o600 });
  }

  as = (user) => ["--token-file", `${this.dir}/${user}.token`];

  /** reaches waits until a job is in a state. */
  reaches = (id, state) => until(async () => (await this.api(`/v1/jobs/${id}`)).state.match(`^${state}$`)[0]);

  stop() {
    kill([...this.orphans.filter((pid) => this.owns(pid)), ...[...this.processes].map((p) => p.pid)].flatMap((pid) => [pid, ...descendants(pid)]));
  }

  /** owns guards against a process ID that was reused since the restart. */
  owns(pid) {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(this.dir);
    } catch {
      return false;
    }
  }
}

/** The command of a job that runs until the lab ends. It reads no file, since it may run under another account. */
export const endless = (lab) => ["sh", "-c", `echo started; sleep 86400; : ${lab.dir}`];

const traceback = `seq -f 'step %g' 400; printf 'Traceback (most recent call last):\\n  File "fit.py", line 7\\nValueError: the loss is %s\\n' NaN >&2; exit 1`;
const sweep = `case {} in 3|11|19) echo "CUDA out of memory: tried to allocate {}00 MiB" >&2; exit 1;; 7|23) echo "no such file: shard-{}.bin" >&2; exit 2;; esac; echo "score {}" > score.txt`;
const saver = `cd "$ENTROPY_CHECKPOINT_DIR"; if [ -e restored/epoch ]; then echo "resumed at epoch $(cat restored/epoch)"; exit; fi; mkdir next; echo 7 > next/epoch; mv next ready; sleep 3600`;

/** fill makes a lab used: over 50,000 jobs, several tenants, a dead worker, actions and an alarm. */
export async function fill(lab) {
  const submit = (id, ...args) => lab.run("submit", "--id", id, "--name", id, ...args), sh = (script) => ["--max-attempts", "1", "--", "sh", "-c", script];
  const doomed = lab.spawn("worker", "--name", "lab-2", "--slots", "1", "--data", `${lab.dir}/lab-2`, "--container-runtime", "none", "--server", lab.server, "--token-file", `${lab.dir}/data/worker.token`);
  await Promise.all([lab.addUser("ann", "--tenant", "vision"), lab.addUser("bob", "--tenant", "speech"), lab.addUser("oda", "--role", "operator"), lab.addUser("vic", "--role", "viewer")]);
  await until(async () => (await lab.run("workers")).match(/lab-2 +alive/)[0]);
  await submit("stranded", "--worker", "lab-2", "--reassign-after", "12h", ...lab.as("ann"), "--", ...endless(lab));
  await lab.reaches("stranded", "running");
  kill([doomed.pid, ...descendants(doomed.pid)]); // its lease expires while the rest is made

  const here = ["--worker", "lab-1"];
  await submit("oldest", "--hold", "--", "true");
  for (const [i, user] of ["ann", "bob", "ann", "bob", "oda"].entries()) await submit(`grid-${i}`, "--array", "0-9999", "--hold", ...lab.as(user), "--", "echo", "{}");
  for (const [k, user] of ["ann", "bob"].entries())
    await lab.api("/v1/jobs", { jobs: Array.from({ length: 600 }, (_, i) => ({ id: `batch-${k}-${i}`, hold: true, spec: { name: `${["render", "encode", "index"][i % 3]}-${i % 40}`, command: ["true"], labels: { batch: `b${i % 5}` } } })) }, user);
  await lab.run("cancel", "--label", "batch=b0", "--yes");
  await submit("sweep", "--array", "0-29", "--artifact", "score.txt", ...here, ...lab.as("ann"), ...sh(sweep));
  await submit("fit", ...here, ...lab.as("bob"), ...sh(traceback));
  await submit("typo", "--max-attempts", "1", "--run-timeout", "90m", "--env", "PATH=/usr/bin", ...here, "--", "no-such-program-on-any-worker");
  await submit("saver", "--checkpoint", ...here, ...sh(saver));
  await submit("server", ...here, ...lab.as("bob"), "--", ...endless(lab));
  await submit("report", "--after", "server", ...lab.as("bob"), "--", "true");
  await submit("wants-gpus", "--gpus", "4", ...lab.as("ann"), "--", "true");
  await lab.api("/v1/jobs", { id: "flaky", spec: { name: "flaky", command: ["false"], retry: { max_attempts: 3, backoff: "12h", backoff_cap: "12h" } } });
  await lab.run("schedule", "create", "weekly", "--cron", "0 3 29 2 *", "--", "true");
  await lab.run("actions", "request", "greet", "--arg", "name=Ada", "--ttl", "12h");
  await lab.run("actions", "request", "drain_worker", "--arg", "worker_id=rack-seven", "--approval", "--ttl", "12h", ...lab.as("oda"));
  writeFileSync(`${lab.dir}/events.jsonl`, await lab.run("generate", "--days", "14", "--entities", "5", "--overlay", "drift,entity=3,step=process,from=12d,for=2d"));
  await lab.run("import", "events.jsonl");
  await lab.reaches("fit", "failed");
  await lab.run("submit", "--id", "fit-later", "--name", "fit", ...here, ...lab.as("bob"), "--wait", "--", "true"); // must not hide the failure
  await until(async () => (await lab.api("/v1/jobs/saver")).checkpoints[0].seq);
  await lab.run("cancel", "saver");
  for (const [id, state] of [["saver", "canceled"], ["sweep", "failed"], ["typo", "failed"], ["server", "running"], ["flaky", "retrying"], ["stranded", "lost"]]) await lab.reaches(id, state);
  await until(async () => (await lab.api("/v1/workers")).workers.find((w) => w.state === "lost").id);
  await until(async () => (await lab.run("surprise")).match(/supplier:3 +process/)[0]);
}
