// An array as a table: each member's parameters, state, duration and last line, and the numbers in that line.
// The server computes and sorts it. The order and the page live in the URL, so that a view can be shared.
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { ArrayTable, Job, TableRow } from "./api.gen";
import { address, job } from "./api";
import { useData } from "./live";
import { refOf } from "./names";
import { CopyButton, Failure, Guard, Loading, Mark, State } from "./parts";
import { go, here, jobPage, useRoute } from "./route";
import { brief, cell, maxSorted, Scatter } from "./scatter";
import { duration, number, span } from "./words";

const lowIsGood = /\b(\w*loss(es)?|err(or)?s?|r?msl?e|m(ed)?ae|s?mape|nll|cross ?entropy|b?ce|kld?|divergence|ppl|perplexity|bp[bc]|[cw]er|fid|[ab]ic|brier|regret|cost|residuals?|latency|(run|wall)time|elapsed)$/;
const highIsGood = /\b(acc|accuracy|precision|recall|f1|auc|auroc|r2|map|m?iou|dice|bleu|rouge\w?|psnr|ssim|ndcg|mrr|mcc|reward|likelihood|throughput|speedup|[fqt]ps)$/;
// The last word of a name decides, apart from these. A score or a time must stand alone: davies_bouldin_score and survival_time point the other way.
const neutral = /\b(mean|avg|median|best|final|total|train(ing)?|val(id|idation)?|test|eval|cv|oob|fit|predict|inference|run|wall|step|epoch|cpu|gpu|macro|micro|weighted|top\d*|at|p\d+|ms|s|sec(ond)?s?|\d+)\b/g;
const timeUnit = /\b(s|ms|sec(ond)?s?|minutes?|hours?)\b/;

/** bestFirst is the order that puts a number's best value first, or undefined if its name does not tell. */
function bestFirst(name: string) {
  const words = name.replace(/([a-z])([A-Z])/g, "$1 $2").toLowerCase().replace(/\/(s|sec)$/, " per s").replace(/[^a-z\d]+/g, " "), [what = "", per = ""] = words.split(/\bper\b/);
  const core = what.replace(neutral, "").trim(), metric = core.replace(/ +(score|rate)$/, ""), low = lowIsGood.test(metric) || core === "time" || core === "duration";
  const high = highIsGood.test(metric), negated = /\bneg(ative)?\b.*\b(loss|error|score|likelihood)\b/.test(what); // as in scikit-learn's neg_log_loss
  if (/\b(std|stdev|var|variance|change|delta|diff|to|until)\b/.test(words)) return undefined;
  if (low || high) return low === negated ? `-${name}` : name;
  if (!core && /\b(ms|sec(ond)?s?)\b/.test(what)) return name;
  return core === "score" || timeUnit.test(per) ? `-${name}` : undefined;
}

/** formatOf returns a function that gives the numbers of a column the same decimals, unless their sizes differ too much. */
function formatOf(cells: string[]) {
  const finite = cells.filter((c) => c && Number.isFinite(Number(c))), sizes = finite.map((c) => Math.abs(Number(c))).filter(Boolean);
  const printed = Math.max(0, ...finite.map((c) => (c.match(/\.(\d*)/)?.[1]?.length ?? 0) - Number(c.match(/e(.*)/i)?.[1] ?? 0)));
  const exponent = (v: number) => Math.floor(Math.log10(v)), largest = Math.max(...sizes), decimals = Math.min(printed, Math.max(0, 4 - exponent(largest), 2 - exponent(Math.min(...sizes))));
  return (text = "") => (decimals <= 7 && largest < 1e9 && text && Number.isFinite(Number(text)) ? Number(text).toFixed(decimals) : brief(text));
}

function show(values: Record<string, string>) {
  const q = here().query;
  for (const [key, value] of Object.entries(values))
    if (value) q.set(key, value);
    else q.delete(key);
  go(address(location.pathname, Object.fromEntries(q)), true);
}

/** Sweep shows a page of an array's members. above draws something over the table, from that page's rows in their order. */
export function Sweep({ j, above }: { j: Job; above?: (rows: TableRow[], table: ArrayTable) => ComponentChildren }) {
  const { query } = useRoute(), sort = query.get("sort") ?? "member", cursor = query.get("cursor") ?? "";
  const { data, error, stale } = useData<ArrayTable>(address(job(j.id, "/table"), { sort, cursor }), 30_000, true), box = useRef<HTMLDivElement>(null);
  useEffect(() => void box.current?.scrollTo({ top: 0 }), [sort, cursor]);
  if (!data) return error ? <><Failure error={error} />{query.size > 0 && <p class="more"><button class="btn small" onClick={() => show({ sort: "", cursor: "" })}>Sort by member</button></p>}</> : <Loading />;
  const rows = data.rows ?? [], parameters = data.parameters ?? [], numbers = data.numbers ?? [], sortable = data.members <= maxSorted;
  const head = (key: string, text: string, c: string, first = key) => (
    <th key={key} class={c} aria-sort={sort === key ? "ascending" : sort === `-${key}` ? "descending" : undefined}>
      {sortable || key === "member" ? <button class="sort" onClick={() => show({ sort: sort === key ? `-${key}` : sort === `-${key}` ? key : first, cursor: "" })}>{text}</button> : text}
    </th>
  );
  const formats = new Map(numbers.map((n) => [n, formatOf(rows.map((r) => cell(r, n) ?? ""))]));
  const command = `entropy jobs --array ${refOf(j)} -o csv`;
  return (
    <div class="sweep" aria-busy={stale}>
      <Guard><Scatter id={j.id} page={data} sort={sort} best={!cursor && !stale && bestFirst(sort.replace(/^-/, "")) === sort} /></Guard>
      <Guard>{above?.(rows, data)}</Guard>
      <div ref={box} class="rows-box" tabIndex={0} role="region" aria-label="Table of members">
        <table>
          <thead><tr>{head("member", "Member", "")}{parameters.map((p) => head(p, p, ""))}{numbers.map((n) => head(n, n, "num", bestFirst(n) ?? `-${n}`))}{head("state", "State", "st")}{head("duration", "Duration", "num", "-duration")}<th class="last">Last line</th></tr></thead>
          <tbody>{rows.map((r) => <Row key={r.member} r={r} parameters={parameters} formats={formats} />)}</tbody>
        </table>
      </div>
      <div class="under">
        {cursor && <button class="btn small" disabled={stale} onClick={() => show({ cursor: "" })}>First page</button>}
        {data.next && <button class="btn small" disabled={stale} onClick={() => show({ cursor: data.next ?? "" })}>Next page</button>}
        <p class="soft">
          {rows.length < data.members && `${number(rows.length)} of ${number(data.members)} members. `}
          {!sortable && `An array of more than ${number(maxSorted)} is sorted only by member. `}
          {data.hidden && "Parameters that another user set are hidden. "}
          {!numbers.length && rows.some((r) => r.state === "succeeded" && !r.missing) && <>To get columns of results, print a last line such as <span class="mono">accuracy=0.91 loss=0.2</span>, or a JSON object.</>}
        </p>
        <div class="well copy desk"><code class="mono cut">{command}</code><CopyButton text={command} /></div>
      </div>
    </div>
  );
}

function Row({ r, parameters, formats }: { r: TableRow; parameters: string[]; formats: Map<string, (text?: string) => string> }) {
  const state = r.held ? "held" : r.state;
  return (
    <tr data-id={r.job} onClick={(e) => { if (!(e.target as Element).closest("a") && !getSelection()?.toString()) go(jobPage(r.job)); }}>
      <td><a href={jobPage(r.job)} aria-label={`Member ${r.member}, ${state}`}><span class="phone"><Mark of={state} /> </span>{r.member}</a></td>
      {parameters.map((p) => <td key={p} class="mono"><span class="cut" title={cell(r, p)}>{cell(r, p)}</span></td>)}
      {[...formats].map(([n, format]) => <td key={n} class="num" title={cell(r, n)}>{format(cell(r, n))}</td>)}
      <td class="st"><State of={state} /></td>
      <td class="num">{r.duration && span(duration(r.duration))}</td>
      <td class={`last cut ${r.missing ? "soft" : r.state === "failed" ? "mono need" : "mono soft"}`} title={r.last_line}>{r.missing ?? r.last_line}</td>
    </tr>
  );
}
