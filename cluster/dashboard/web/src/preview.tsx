// Previews of a job's files. A file is untrusted: an image is only ever the source of an img, whose address downloads it
// if it is opened, and everything else is text. Never make a blob: URL of a file, because that has the console's origin.
import { parse } from "papaparse";
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { FileEntry } from "./api.gen";
import { beginning, job, Problem } from "./api";
import { Dialog, Failure } from "./parts";
import { count, size } from "./words";

const glance = 64_000; // bytes of a text that are shown
const tableRows = 100;

export const fileAddress = (id: string, f: FileEntry) => job(id, "/files/" + f.path.split("/").map(encodeURIComponent).join("/"));
export const baseName = (path: string) => path.slice(path.lastIndexOf("/") + 1);

/** Shown is a file of a job. Its heading, if any, says whose it is. */
export interface Shown { job: string; file: FileEntry; heading?: ComponentChildren }

/** Thumbnail is a small image that opens its preview. Give it a key that changes with the file. */
export function Thumbnail({ job: id, file, label, open }: Shown & { label: string; open: () => void }) {
  const [broken, set] = useState(false);
  return <button class={broken ? "thumb none" : "thumb"} onClick={open}>{broken ? "This image cannot be shown" : <img src={fileAddress(id, file)} alt={label} loading="lazy" onError={() => set(true)} />}</button>;
}

/** Viewer previews one of several files in a dialog. The arrow keys lead to the others. */
export function Viewer({ files, first, close }: { files: Shown[]; first: number; close: () => void }) {
  const [[all, at], set] = useState([files, first] as const), { job: id, file, heading } = all[at]!, from = fileAddress(id, file);
  const step = (by: number) => set([all, (at + by + all.length) % all.length]);
  const key = (e: KeyboardEvent) => {
    const by = e.key === "ArrowLeft" ? -1 : e.key === "ArrowRight" ? 1 : 0;
    if (by && !e.altKey && !(e.target as Element).closest(".preview")) step(by);
  };
  return (
    <Dialog label={file.path} close={close} wide>
      <div class="viewer" onKeyDown={key}>
        <header>
          <div><h3 class="wraps">{file.path} <span class="soft">{size(file.size)}</span></h3>{heading && <p class="wraps">{heading}</p>}</div>
          <div class="btns">
            {all.length > 1 && <><button class="btn small" aria-label="Previous" onClick={() => step(-1)}>←</button><span class="soft">{at + 1} of {all.length}</span><button class="btn small" aria-label="Next" onClick={() => step(1)}>→</button></>}
            <a class="btn small" href={from} download={baseName(file.path)}>Download</a><button class="btn small" onClick={close} autoFocus>Close</button>
          </div>
        </header>
        <Preview key={from} from={from} file={file} />
      </div>
    </Dialog>
  );
}

function Preview({ from, file }: { from: string; file: FileEntry }) {
  const [broken, set] = useState(false);
  if (file.image && !broken) return <img src={from} alt={file.path} onError={() => set(true)} />;
  return file.size ? <Text from={from} file={file} /> : <p class="soft">This file is empty.</p>;
}

/** decode returns the text of a file's beginning, or undefined if it is binary. A few bytes of another encoding are allowed. */
function decode(bytes: Uint8Array): string | undefined {
  const encoding = bytes[0] === 0xff && bytes[1] === 0xfe ? "utf-16le" : "utf-8", text = new TextDecoder(encoding).decode(bytes, { stream: true });
  const odd = [...text].filter((c) => c === "\ufffd" || c < "\u0007").length;
  return text.includes("\0") || odd > text.length / 10 ? undefined : text;
}

function Text({ from, file }: { from: string; file: FileEntry }) {
  const [read, set] = useState<{ text?: string; error?: Problem }>();
  useEffect(() => {
    const stop = new AbortController();
    beginning(from, glance, stop.signal).then((bytes) => set({ text: decode(bytes) }), (error) => error instanceof Problem && set({ error }));
    return () => stop.abort();
  }, []);
  if (!read) return <p class="soft">Loading</p>;
  if (read.error) return <Failure error={read.error} title="This file cannot be shown" />;
  if (read.text === undefined) return <p class="soft">{file.image ? "This file is not a valid image." : "This file has no preview."}</p>;
  const cut = file.size > glance;
  if (/\.[ct]sv$/i.test(file.path)) return <Table text={read.text} cut={cut} />;
  return <>
    {file.image && <p class="soft">This file is not a valid image, so it is shown as text.</p>}
    {cut && <p class="soft">This is the beginning of the file: {size(glance)} of {size(file.size)}.</p>}
    <pre class="well preview" tabIndex={0}>{read.text}</pre>
  </>;
}

/** Table shows the first rows of a CSV or TSV file. If the text is cut, its last row may be incomplete and is left out. */
function Table({ text, cut }: { text: string; cut: boolean }) {
  const [head = [], ...rows] = parse(text, { delimitersToGuess: [",", ";", "\t"], skipEmptyLines: true }).data, shown = rows.slice(0, cut ? -1 : undefined).slice(0, tableRows);
  return <>
    {(cut || rows.length > tableRows) && <p class="soft">This is the beginning of the file: {count(shown.length, "row")}.</p>}
    <div class="scroll preview" tabIndex={0}><table><thead><tr>{head.map((c) => <th>{c}</th>)}</tr></thead><tbody>{shown.map((r) => <tr>{r.map((c) => <td style={{ whiteSpace: "pre" }}>{c}</td>)}</tr>)}</tbody></table></div>
  </>;
}
