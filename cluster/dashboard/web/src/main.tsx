import { render } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import "./tokens.css";
import "./console.css";
import type { JobSpec } from "./api.gen";
import { change, identify, Problem } from "./api";
import { Actions } from "./actions";
import { Events } from "./events";
import { Fabric } from "./fabric";
import { Frame, Top } from "./frame";
import { Jobs } from "./jobs";
import { begin, listen, usePulse } from "./live";
import { useNames } from "./names";
import { Overview } from "./overview";
import { Command, Guard } from "./parts";
import { go, useRoute } from "./route";
import { Schedules } from "./schedules";
import { SubmitContext, SubmitDialog } from "./submit";
import { Surprise } from "./surprise";
import { JobAt } from "./typed";
import { OneWorker } from "./worker";
import { Workers } from "./workers";

const pages: Record<string, () => preact.JSX.Element> = { "": Overview, workers: Workers, anomalies: Surprise, surprise: Surprise, actions: Actions, schedules: Schedules, events: Events, cluster: Fabric, fabric: Fabric };

function Page() {
  const { page, id } = useRoute();
  if (page === "jobs") return id ? <JobAt text={id} key={id} /> : <Jobs />;
  if (page === "workers" && id) return <OneWorker id={id} key={id} />;
  const Shown = Object.hasOwn(pages, page) && pages[page];
  return Shown ? <Shown key={page} /> : <Top title="Page not found">Go to the <a href="/">overview</a>.</Top>;
}

function Console() {
  const { page, id } = useRoute(), pulse = usePulse(), [form, open] = useState<{ spec?: Partial<JobSpec>; instead?: string; cron?: string }>();
  const submit = useMemo(() => ({ open: (spec?: Partial<JobSpec>, instead?: string) => open({ spec, instead }), schedule: () => open({ cron: "0 3 * * *" }) }), []);
  useNames();
  if (pulse.signedOut) return <SignIn />;
  return (
    <SubmitContext.Provider value={submit}>
      <Frame><Guard key={`${page}/${id}`}><Page /></Guard></Frame>
      {form && <SubmitDialog from={form.spec} instead={form.instead} cron={form.cron} close={() => open(undefined)} />}
    </SubmitContext.Provider>
  );
}

function SignIn({ why }: { why?: string }) {
  const [text, set] = useState(""), [error, fail] = useState(why ?? "");
  useEffect(() => void (document.title = "Sign in – Entropy"), []);
  const enter = async (e: Event) => {
    e.preventDefault();
    try {
      await change("/v1/session", { code: text.trim() });
      location.reload();
    } catch (e) {
      fail(e instanceof Problem ? `${e.message}; ${e.hint}` : String(e));
    }
  };
  return (
    <main class="sign-in"><h1>Entropy</h1><p>This command opens the console, signed in:</p><Command text="entropy ui" />
      <form onSubmit={enter}><label>Or sign in with a token<input type="password" autoComplete="current-password" required value={text} onInput={(e) => set(e.currentTarget.value)} /></label>{error && <p class="need" role="alert">{error}</p>}<button class="btn first">Sign in</button></form></main>
  );
}

const loginCode = () => location.hash.match(/^#login=([\w-]+)$/)?.[1];

// A link that differs from the tab's address only after the # does not load the page.
addEventListener("hashchange", () => loginCode() && location.reload());

async function start() {
  const code = loginCode(), root = document.body;
  let why = "";
  if (code) {
    go(location.pathname + location.search, true); // the code is used up: nobody should copy it
    try {
      await change("/v1/session", { code });
    } catch (e) {
      why = e instanceof Problem ? `${e.message}; ${e.hint}` : String(e);
    }
  }
  for (;;)
    try {
      await Promise.all([identify(), begin()]);
      break;
    } catch (e) {
      if (e instanceof Problem && e.status === 401) return render(<SignIn why={why} />, root);
      render(<main class="sign-in"><h1>Entropy</h1><p role="status">The control plane does not answer. Retrying every few seconds.</p></main>, root);
      await new Promise((r) => setTimeout(r, 3000));
    }
  void listen();
  render(<Console />, root);
}

void start();
