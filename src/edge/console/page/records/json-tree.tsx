// Renders JSON as a collapsible tree. Values appear exactly as written (see `json-source.ts`), with no rounding,
// omission or reordering. Collapsed nodes are not scanned.

import { useState } from 'preact/hooks'
import { scanArrayElements, scanObjectFields, type JsonSpan } from '../api/json-source.ts'
import { escapeBidiControls } from '../parts/format.ts'

/** Nodes at this depth or deeper start collapsed. */
const OPEN_DEPTH = 3
/** Number of entries of a large array or object that are shown at a time. */
const PAGE_ENTRIES = 100

interface Entry extends JsonSpan {
  readonly name: string | number
}

export function JsonTree({ text }: { text: string }) {
  return (
    <ul class="tree">
      <Node text={text} entry={{ name: '', from: 0, to: text.length }} depth={0} />
    </ul>
  )
}

function Node({ text, entry, depth }: { text: string; entry: Entry; depth: number }) {
  const written = text.slice(entry.from, entry.to)
  const name =
    entry.name === '' && depth === 0 ? null : <span class="name">{escapeBidiControls(String(entry.name))}: </span>
  if (!/^[[{]/.test(written)) {
    return (
      <li>
        {name}
        <span class={kindOf(written)}>{escapeBidiControls(written)}</span>
      </li>
    )
  }
  return <Branch written={written} name={name} depth={depth} />
}

function Branch({ written, name, depth }: { written: string; name: preact.ComponentChild; depth: number }) {
  const [isOpen, setOpen] = useState(depth < OPEN_DEPTH)
  const [visibleCount, setVisibleCount] = useState(PAGE_ENTRIES)
  const isList = written.startsWith('[')
  const entries = isOpen ? entriesOf(written, visibleCount + 1) : []
  return (
    <li>
      <details open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
        <summary>
          {name}
          <span class="brackets">{isList ? '[ ]' : '{ }'}</span>
        </summary>
        <ul>
          {entries.slice(0, visibleCount).map((entry, i) => (
            <Node key={i} text={written} entry={entry} depth={depth + 1} />
          ))}
          {entries.length > visibleCount && (
            <li>
              <button type="button" class="link" onClick={() => setVisibleCount(visibleCount + PAGE_ENTRIES)}>
                More
              </button>
            </li>
          )}
        </ul>
      </details>
    </li>
  )
}

function entriesOf(written: string, max: number): Entry[] {
  const entries: Entry[] = []
  const spans = written.startsWith('[') ? scanArrayElements(written) : scanObjectFields(written)
  for (const span of spans) {
    entries.push({ name: entries.length, ...span })
    if (entries.length === max) break
  }
  return entries
}

function kindOf(written: string): string {
  if (written.startsWith('"')) return 'string'
  return /^[-\d]/.test(written) ? 'number' : 'word'
}
