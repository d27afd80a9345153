// Shows fields of JSON values as columns of the record table. The chosen fields are stored in the URL.

import { type Signal, signal } from '@preact/signals'
import { useEffect, useState } from 'preact/hooks'
import { listFieldPointers, readFieldSource, splitPointer } from '../api/json-fields.ts'
import { type ConsoleRecord, recordValueText } from '../api/record.ts'
import { Dialog } from '../parts/dialog.tsx'
import { escapeBidiControls } from '../parts/format.ts'
import type { TableColumn } from '../parts/table.tsx'
import { currentRoute, replaceRouteQuery } from '../router.ts'
import { HighlightedJson } from './highlighted-json.tsx'
import { fetchRecordAt } from './merged-reader.ts'

const COLUMNS_MAX = 8
const CELL_CHARS_MAX = 200
const OFFERED_FIELDS_MAX = 200
/** Number of records whose fields the dialog offers. Of the records that have only a preview, it loads fewer. */
const SAMPLED_RECORDS = 50
const SAMPLED_PREVIEWS = 3
/** A record that is listed with only a preview is loaded in full if its value is at most this large. */
const LOADED_BYTES_MAX = 256 * 1024
/** How long a row must stay visible before its value is loaded, so that scrolling sends no requests. */
const LOAD_DELAY_MS = 200

/** Returns the JSON Pointers of the chosen fields. In the URL, commas separate them, and `~2` stands for a comma. */
function chosenPointers(): string[] {
  const pointers = (currentRoute.value.query.get('columns') ?? '').split(',').filter((one) => one.startsWith('/'))
  return pointers.slice(0, COLUMNS_MAX).map((pointer) => pointer.replaceAll('~2', ','))
}

function choosePointers(pointers: readonly string[]): void {
  replaceRouteQuery({ columns: pointers.map((pointer) => pointer.replaceAll(',', '~2')).join(',') })
}

function formatPointer(pointer: string): string {
  return escapeBidiControls(splitPointer(pointer).join('.'))
}

export function buildFieldColumns(topic: string): TableColumn<ConsoleRecord>[] {
  return chosenPointers().map((pointer) => ({
    title: formatPointer(pointer),
    kind: 'code json-field',
    cell: (record) => <FieldCell topic={topic} record={record} pointer={pointer} />,
  }))
}

function FieldCell({ topic, record, pointer }: { topic: string; record: ConsoleRecord; pointer: string }) {
  useEffect(() => {
    if (record.valueBytes === undefined) return
    const timer = setTimeout(() => loadFullValue(topic, record), LOAD_DELAY_MS)
    return () => clearTimeout(timer)
  }, [record])
  const text = objectTextOf(record).value
  if (text === undefined) return <span title="The full value has not been loaded">…</span>
  const source = text === null ? null : readFieldSource(text, pointer)
  if (source === null) return null
  if (!source.startsWith('"')) return <HighlightedJson text={source.slice(0, CELL_CHARS_MAX)} />
  return <>{escapeBidiControls((JSON.parse(source) as string).slice(0, CELL_CHARS_MAX))}</>
}

/** The value of each record if it is a JSON object, null if it is not, and undefined until it is loaded in full. */
const objectTexts = new WeakMap<ConsoleRecord, Signal<string | null | undefined>>()
const requested = new WeakSet<ConsoleRecord>()

function objectTextOf(record: ConsoleRecord): Signal<string | null | undefined> {
  const known = objectTexts.get(record) ?? signal(record.valueBytes === undefined ? toObjectText(record) : undefined)
  objectTexts.set(record, known)
  return known
}

function toObjectText(record: ConsoleRecord): string | null {
  const text = recordValueText(record)
  if (text === null || !/^\s*\{/.test(text)) return null
  try {
    // A text value only looks like JSON until it has been parsed.
    JSON.parse(text)
    return text
  } catch {
    return null
  }
}

function loadFullValue(topic: string, record: ConsoleRecord): void {
  if ((record.valueBytes ?? Infinity) > LOADED_BYTES_MAX || requested.has(record)) return
  requested.add(record)
  fetchRecordAt(topic, record.partition, record.offset).then(
    (full) => (objectTextOf(record).value = full === null ? null : toObjectText(full)),
    () => requested.delete(record),
  )
}

export function ChooseColumnsButton({ topic, rows }: { topic: string; rows: readonly ConsoleRecord[] }) {
  const [sample, setSample] = useState<readonly ConsoleRecord[] | null>(null)
  const open = (): void => {
    const records = rows.slice(0, SAMPLED_RECORDS)
    const previews = records.filter(({ valueBytes }) => valueBytes !== undefined)
    for (const record of previews.slice(0, SAMPLED_PREVIEWS)) loadFullValue(topic, record)
    setSample(records)
  }
  return (
    <>
      <button type="button" onClick={open}>
        Columns…
      </button>
      {sample !== null && <ColumnsDialog sample={sample} onClose={() => setSample(null)} />}
    </>
  )
}

function ColumnsDialog({ sample, onClose }: { sample: readonly ConsoleRecord[]; onClose: () => void }) {
  const chosen = chosenPointers()
  const [initial] = useState(chosen)
  const found = new Set(sample.flatMap((record) => [...listFieldPointers(objectTextOf(record).value ?? '{}')]))
  const offered = [...new Set([...[...found].slice(0, OFFERED_FIELDS_MAX), ...initial])]
  return (
    <Dialog title="Show JSON fields as columns" onClose={onClose}>
      {offered.length === 0 ? (
        <p>The listed records have no JSON object as their value.</p>
      ) : (
        <p class="hint">Choose up to {COLUMNS_MAX} fields to show in place of the value.</p>
      )}
      <div class="choices">
        {offered.map((pointer) => {
          const isChosen = chosen.includes(pointer)
          return (
            <label key={pointer}>
              <input
                type="checkbox"
                checked={isChosen}
                disabled={!isChosen && chosen.length === COLUMNS_MAX}
                onChange={() =>
                  choosePointers(isChosen ? chosen.filter((one) => one !== pointer) : [...chosen, pointer])
                }
              />
              <code>{formatPointer(pointer)}</code>
            </label>
          )
        })}
      </div>
      <button type="button" class="primary" onClick={onClose}>
        Done
      </button>
    </Dialog>
  )
}
