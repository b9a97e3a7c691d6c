// Words for times, sizes and numbers.
import { withNames } from "./names";

type When = string | number | Date | null | undefined;

const at = (t: When) => new Date(t ?? 0);
export const ms = (t: When) => (t ? at(t).getTime() : 0);

const clock = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit" });
const seconds = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit" });
const day = new Intl.DateTimeFormat("en-GB", { weekday: "short", day: "numeric", month: "short" });
const dayOfYear = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", year: "numeric" });
export const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;

/** hm is a time of today, or one with its day. */
export function hm(t: When): string {
  const d = at(t);
  return d.toDateString() === new Date().toDateString() ? clock.format(d) : `${(d.getFullYear() === new Date().getFullYear() ? day : dayOfYear).format(d)} ${clock.format(d)}`;
}
export const hour = (t: When) => clock.format(at(t));
export const hms = (t: When) => seconds.format(at(t));
export const date = (t: When) => day.format(at(t));

/** span writes a duration in ms. */
export function span(d: number): string {
  if (d > 0 && d < 1) return `${+d.toPrecision(1)} ms`;
  if (d < 950) return `${Math.round(d)} ms`;
  const s = d / 1000;
  if (s < 99.5) return `${s < 10 ? +s.toFixed(1) : Math.round(s)} s`;
  const m = Math.round(s / 60);
  if (m < 100) return `${m} min`;
  const h = Math.floor(m / 60);
  if (h < 48) return m % 60 ? `${h} h ${m % 60} min` : `${h} h`;
  return `${Math.round(h / 24)} days`;
}

/** ago writes how long ago a time was. */
export function ago(t: When): string {
  const d = Date.now() - ms(t);
  return d < 5000 ? "now" : `${span(Math.round(d / 1000) * 1000)} ago`;
}

const units = ["B", "kB", "MB", "GB", "TB", "PB"];
export function size(n: number): string {
  let i = 0;
  for (; n >= 999.5 && i < units.length - 1; i++) n /= 1000;
  return `${i && n < 10 ? n.toFixed(1) : Math.round(n)} ${units[i]}`;
}

export const number = (n: number) => n.toLocaleString("en");

/** odds writes 2^bits to two significant digits, such as "60 million". */
export const odds = (bits: number) => (2 ** bits).toLocaleString("en", { maximumSignificantDigits: 2, notation: bits < 20 ? "standard" : "compact", compactDisplay: "long" });

const small = ["No", "One", "Two", "Three", "Four", "Five", "Six", "Seven", "Eight", "Nine", "Ten", "Eleven", "Twelve"];
/** Spelled begins a sentence with a number. */
export const Spelled = (n: number) => small[n] ?? number(n);

/** count writes a number of things. */
export const count = (n: number, one: string, many = one + "s") => `${number(n)} ${n === 1 ? one : many}`;

/** list joins parts of a sentence, leaving out what is empty. */
export const list = (...parts: (string | number | false | null | undefined)[]) => parts.filter(Boolean).join(", ");

/** plain turns text of the API into one that begins a line: the first letter is large. */
export const Plain = (s: string) => readable(s).replace(/^./, (first) => first.toUpperCase());

/** goDuration rewrites a duration as the console shows it, such as "1 h 30 min" or "2 days", for the API. Other text is kept, for the API to judge. */
export const goDuration = (text: string) => text.trim().replace(/([\d.]+) *(ms|min|days?|[smhdw])(?![a-z]) */g, (_, n: string, unit: string) => n + (unit === "ms" ? unit : unit[0]));

/** duration reads what Go writes, as "1h2m3.5s", into ms. */
export function duration(text: string | undefined): number {
  const unit: Record<string, number> = { ns: 1e-6, "µs": 1e-3, us: 1e-3, ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 };
  let total = 0;
  for (const [, n, u] of (text ?? "").matchAll(/([\d.]+)(ns|µs|us|ms|[smhdw])/g)) total += +n! * unit[u!]!;
  return total;
}

/** limit writes a configured Go duration without rounding it: "1h30m0s" becomes "1 h 30 min". */
export const limit = (text: string) => [...text.matchAll(/([\d.]+)([a-zµ]+)/g)].filter(([, n]) => Number(n)).map(([, n, unit]) => `${n} ${unit === "m" ? "min" : unit}`).join(" ") || "0 s";

/** caller names a principal, "ROLE:NAME". An admin token has an ID in place of a name, so its role stands for it. */
export const caller = (principal?: string | null) => (principal ?? "").replace(/^admin:.*/, "admin").replace(/^(person|producer):/, "").replace(":", " ");

/** readable formats the job IDs, timestamps, Go durations and principals in a message of the API like the console's own.
 * Apart from IDs, it changes only values that follow a preposition, so quoted text, paths and flag values stay exact. */
export const readable = (message?: string | null) => withNames(message ?? "").replace(/"[^"]*"|(?<=(?:^|[ (])(?:after|at|before|by|for|(?<!\bas )in|of|since|than|until|within) )[^\s,;)"]*\w/g, (value) => {
  if (/^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/.test(value) && ms(value)) return hm(value);
  if (/^(\d+h)?(\d+m)?\d+(\.\d+)?[nµm]?s$/.test(value)) return value.includes(".") ? span(duration(value)) : limit(value);
  return /^(admin|person|producer):/.test(value) ? caller(value) : value;
});

/** line writes a command as a shell reads it. */
export const line = (argv: string[]) => argv.map((a) => (/^[\w@%+=:,./-]+$/.test(a) ? a : `'${a.replaceAll("'", `'\\''`)}'`)).join(" ");
