// Installs the dependencies of an npm project, and writes the script that gives each job its node_modules.
//
// A job gets a copy. Tools write there, and Node.js resolves links, after which a dependency would not find the project.
const { spawnSync } = require("child_process");
const fs = require("fs");
const path = require("path");

const [root, activation] = process.argv.slice(1);
const events = ["preinstall", "install", "postinstall", "prepublish", "preprepare", "prepare", "postprepare"];
const quote = (text) => `'${text.replace(/'/g, "'\\''")}'`;
const inJob = (name) => `"$ENTROPY_PROJECT_DIR"/${quote(name)}`;
const readJSON = (file) => JSON.parse(fs.readFileSync(file, "utf8").trim());

// Returns the workspaces and directory dependencies in a lock file.
function linkedPackages(file) {
  const packages = fs.existsSync(file) ? Object.values(readJSON(file).packages) : [];
  return packages.filter((p) => p.link && p.resolved).map((p) => path.join(root, p.resolved));
}

// Removes the install scripts of the packages in and below a directory, because they need the job's code.
// Returns their names by absolute directory.
function removeScripts(dir, removed = new Map()) {
  for (const entry of fs.readdirSync(dir, { withFileTypes: true })) {
    const file = path.join(dir, entry.name);
    if (entry.isDirectory()) {
      removeScripts(file, removed);
    } else if (entry.name === "package.json") {
      try {
        const { scripts = {}, ...rest } = readJSON(file);
        removed.set(path.resolve(dir), events.filter((event) => scripts[event]));
        fs.writeFileSync(file, JSON.stringify(rest));
      } catch {
        // npm reports an invalid file if it needs it.
      }
    }
  }
  return removed;
}

function npmInJob(dir, ...args) {
  const note = quote(`[entropy: the job starts although this step of the installation failed: npm ${args.join(" ")}]`);
  return `(cd ${inJob(dir)} && npm --no-update-notifier ${args.map(quote).join(" ")}) || echo ${note}`;
}

const scripts = removeScripts(".");
const locked = ["package-lock.json", "npm-shrinkwrap.json"].some((name) => fs.existsSync(path.join(root, name)));
const npm = spawnSync("npm", [locked ? "ci" : "install", "--no-audit", "--no-fund", "--no-update-notifier"], { cwd: root, stdio: "inherit" });
if (npm.status !== 0) {
  if (npm.error) process.stderr.write(`cannot run npm: ${npm.error.message}\n`);
  process.exit(npm.status || 1);
}
const linked = linkedPackages(path.join(root, "node_modules/.package-lock.json"));
const lines = [root, ...linked]
  .map((dir) => path.join(dir, "node_modules"))
  .filter((dir) => fs.existsSync(dir))
  .map((dir) => `[ -e ${inJob(dir)} ] || { cp -RP ${quote(path.resolve(dir))} ${inJob(dir)} && chmod -R u+w ${inJob(dir)}; } || exit`);
const ignoreScripts = String(spawnSync("npm", ["config", "get", "ignore-scripts"], { cwd: root }).stdout).startsWith("true");
for (const dir of new Set([...linked, path.join(root)])) {
  if (dir === path.join(root) && linked.length > 0) {
    lines.push(npmInJob(root, "rebuild", "--ignore-scripts", "--silent")); // links the commands of the project's packages
  }
  const own = ignoreScripts ? [] : scripts.get(path.resolve(dir)) || [];
  const implied = (event) => own.some((other) => event === `pre${other}` || event === `post${other}`); // "npm run" adds these
  lines.push(...own.filter((event) => !implied(event)).map((event) => npmInJob(dir, "run", event)));
}
const script = path.join(process.env.ENTROPY_ENV_DIR, activation);
fs.mkdirSync(path.dirname(script), { recursive: true });
fs.writeFileSync(script, lines.join("\n") + "\n");
