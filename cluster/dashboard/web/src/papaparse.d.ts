// The part of Papa Parse that the console uses. The published types would bring in those of Node.js.
declare module "papaparse" {
  export function parse(text: string, config: { delimitersToGuess: string[]; skipEmptyLines: boolean }): { data: string[][] };
}
