// JSON whose numbers keep all their digits. Use parse in place of JSON.parse; JSON.stringify then writes them unchanged.

declare global {
  interface JSON { rawJSON(text: string): unknown }
}

/** Exact is a number that a double would round. It is rounded only in arithmetic. */
class Exact extends Number {
  constructor(private readonly source: string) {
    super(source);
  }
  toString = () => this.source;
  toJSON = () => JSON.rawJSON(this.source);
}

/** tooLong matches a number of more than 15 digits, or with an exponent of three. */
const tooLong = /^-?[0.]*[1-9](\.?\d){15}|e[+-]?\d{3}/i;

export const parse = <T = unknown>(text: string): T => JSON.parse(text, (_, value, { source = "" }: { source?: string } = {}) =>
  (typeof value === "number" && tooLong.test(source) && String(value) !== source ? new Exact(source) : value));
