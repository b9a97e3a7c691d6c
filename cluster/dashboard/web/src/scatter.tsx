// The plot of a sweep: one number against one parameter, with a point for each member.
import { useState } from "preact/hooks";
import type { ArrayTable, TableRow } from "./api.gen";
import { address, job } from "./api";
import { useData } from "./live";
import { useWidth } from "./parts";
import { go, jobPage } from "./route";
import { count, list, number } from "./words";

export const maxSorted = 10_000; // members that the server sorts, and that a plot shows
const plottedAtOnce = 1000; // members; a larger sweep is read whole only on request
const height = 230, top = 16, foot = height - 38, left = 56, right = 16;

/** brief rounds a long fraction to five significant digits. It leaves any other number as it was printed. */
export function brief(text = "") {
  const v = Number(text);
  if (text.length <= 7 || !/[.e]/i.test(text) || !Number.isFinite(v)) return text;
  return v !== 0 && (Math.abs(v) < 1e-4 || Math.abs(v) >= 1e9) ? v.toExponential(4) : Math.abs(v) >= 1e4 ? v.toFixed(0) : v.toPrecision(5);
}

/** cell is the value of a member in a column, which may have any name. */
export const cell = (r: TableRow, column: string) => (column === "member" ? String(r.member) : Object.hasOwn(r.values ?? {}, column) ? r.values?.[column] : undefined);
const numeric = (text?: string) => !!text?.trim() && Number.isFinite(Number(text));
const tickText = (v: number) => (v !== 0 && (Math.abs(v) < 1e-3 || Math.abs(v) >= 1e6) ? Number(v.toPrecision(6)).toExponential() : String(Number(v.toPrecision(8))));

/** Axis places a cell between 0 and 1. */
interface Axis { at: (text: string) => number; ticks: { text: string; at: number }[]; log?: boolean }

/** scale is logarithmic if the values are positive, span two powers of ten, and would mostly crowd at the low end. */
function scale(cells: string[], ticks: number): Axis {
  const values = [...new Set(cells.map(Number))].sort((a, b) => a - b), min = values[0]!, max = values.at(-1)!;
  const log = min > 0 && max >= 100 * min && values[(values.length - 1) >> 1]! <= max / 5, f = log ? Math.log10 : (v: number) => v;
  const width = f(max) - f(min), at = (v: number) => (width ? 0.04 + (0.92 * (f(v) - f(min))) / width : 0.5);
  const power = 10 ** Math.floor(Math.log10(width / ticks)), step = Math.max(log ? 1 : 0, ([1, 2, 5].find((m) => m * power * ticks >= width) ?? 10) * power);
  const first = Math.ceil(f(min) / step - 1e-9), marks = Array.from({ length: ticks + 1 }, (_, i) => (first + i) * step).map((v) => (log ? 10 ** v : v));
  return { log, at: (text) => at(Number(text)), ticks: (width ? marks : [min]).map((v) => ({ text: tickText(v), at: at(v) })).filter((t) => t.at <= 1) };
}

/** parameterAxis marks a parameter's own values if there is room for them. Values that are not all numbers are evenly spaced. */
function parameterAxis(cells: string[], room: number): Axis {
  const names = [...new Set(cells)], most = Math.max(2, Math.floor(room / 90));
  if (names.every(numeric)) {
    const axis = scale(names, most), own = names.map((text) => ({ text: brief(text), at: axis.at(text) })).sort((a, b) => a.at - b.at);
    return own.length <= 2 * most && own.every((t, i) => !i || (t.at - own[i - 1]!.at) * room > 48) ? { ...axis, ticks: own } : axis;
  }
  const places = new Map(names.sort((a, b) => a.localeCompare(b, "en", { numeric: true })).map((name, i) => [name, (i + 0.5) / names.length])), every = Math.ceil(names.length / most);
  const letters = Math.floor((room * every) / names.length / 7.5), short = (name: string) => (name.length > letters ? `…${name.slice(1 - letters)}` : name);
  return { at: (text) => places.get(text)!, ticks: names.filter((_, i) => i % every === 0).map((name) => ({ text: short(name), at: places.get(name)! })) };
}

function Choice({ label, value, of, set }: { label: string; value: string; of: string[]; set: (v: string) => void }) {
  return <select aria-label={label} value={value} onChange={(e) => set(e.currentTarget.value)}>{of.map((name) => <option key={name} value={name}>{name}</option>)}</select>;
}

/** Scatter plots the number by which the table is sorted, until the user chooses another. It starts with the parameter that has the most values.
 * best means that the page's first row has the best value of that number. */
export function Scatter({ id, page, sort, best }: { id: string; page: ArrayTable; sort: string; best: boolean }) {
  const [chosenX, setX] = useState(""), [chosenY, setY] = useState({ name: "", sort }), [asked, ask] = useState(false);
  const all = page.members > (page.rows?.length ?? 0) && (asked || (page.members <= plottedAtOnce && !!page.numbers?.length));
  const whole = useData<ArrayTable>(all ? address(job(id, "/table"), { limit: maxSorted }) : null, 60_000), table = whole.data ?? page;
  const rows = table.rows ?? [], numbers = table.numbers ?? [], parameters = table.parameters ?? [], sorted = sort.replace(/^-/, "");
  const y = [chosenY.sort === sort ? chosenY.name : "", sorted, chosenY.name, ...numbers].find((name) => numbers.includes(name));
  if (!y) return null;
  const variety = (name: string) => new Set(rows.map((r) => cell(r, name))).size, choices = [...parameters, "member"];
  const x = choices.includes(chosenX) ? chosenX : parameters.toSorted((a, b) => variety(b) - variety(a))[0] ?? "member";
  const points = rows.filter((r) => numeric(cell(r, y)) && cell(r, x) !== undefined), partial = rows.length < table.members;
  return (
    <figure class="scatter">
      <figcaption>
        <Choice label="Number to plot" value={y} of={numbers} set={(name) => setY({ name, sort })} /> against <Choice label="Parameter to plot against" value={x} of={choices} set={setX} />
        <span class="soft">{list(partial && `only the ${count(rows.length, "member")} ${whole.data ? "that exist" : "of this page"}`, points.length < rows.length && `${count(rows.length - points.length, "member has", "members have")} no value`, points.some((r) => r.state !== "succeeded") && "hollow points have not succeeded", whole.error?.message)}</span>
        {partial && !all && table.members <= maxSorted && <button class="btn small" onClick={() => ask(true)}>Plot all {number(table.members)}</button>}
      </figcaption>
      <Points points={points} x={x} y={y} parameters={parameters} first={sorted === y && best ? page.rows?.[0]?.member : undefined} />
    </figure>
  );
}

/** Points draws the axes and the members. It labels the best member, first, if it succeeded. */
function Points({ points, x, y, parameters, first }: { points: TableRow[]; x: string; y: string; parameters: string[]; first?: number }) {
  const [ref, W] = useWidth(), room = W - left - right;
  if (!points.length || room <= 0) return <div ref={ref} style={{ height }} />;
  const across = parameterAxis(points.map((r) => cell(r, x)!), room), up = scale(points.map((r) => cell(r, y)!), 5);
  const px = (at: number) => +(left + at * room).toFixed(1), py = (at: number) => +(foot - at * (foot - top)).toFixed(1);
  const place = (r: TableRow) => ({ cx: px(across.at(cell(r, x)!)), cy: py(up.at(cell(r, y)!)) }), best = points.find((r) => r.member === first && r.state === "succeeded"), mark = best && place(best);
  const describe = (r: TableRow) => `Member ${r.member}: ${[...parameters, y].map((name) => `${name}=${cell(r, name) ?? ""}`).join(" ")}`;
  return (
    <div ref={ref}>
      <svg width={W} height={height} role="img" aria-label={`${y} against ${x} for ${count(points.length, "member")}`}>
        {up.ticks.map((t) => <g><path d={`M${left} ${py(t.at)}H${W - right}`} stroke="var(--line-2)" /><text x={left - 8} y={py(t.at) + 4} text-anchor="end">{t.text}</text></g>)}
        <path d={`M${left} ${foot}H${W - right}${across.ticks.map((t) => `M${px(t.at)} ${foot}v4`).join("")}`} stroke="var(--edge)" />
        {across.ticks.map((t) => <text x={px(t.at)} y={foot + 17} text-anchor="middle">{t.text}</text>)}
        <text x={px(0.5)} y={height - 4} text-anchor="middle">{x}{up.log ? ` (${across.log ? "both axes are" : `${y} is`} logarithmic)` : across.log && " (logarithmic)"}</text>
        {points.map((r) => <circle key={r.member} onClick={() => go(jobPage(r.job))} {...place(r)} r={points.length > 300 ? 2.5 : 4.5} class={r.state === "succeeded" ? "" : "hollow"}><title>{describe(r)}</title></circle>)}
        {best && mark && <g class="label"><circle {...mark} r="6" class="first" /><text class="ink halo" x={mark.cx + (mark.cx > W / 2 ? -11 : 11)} y={mark.cy - 7} text-anchor={mark.cx > W / 2 ? "end" : "start"}>member {best.member}: {brief(cell(best, y))}</text></g>}
      </svg>
    </div>
  );
}
