// Exports the listed records to a file in display order. Long values appear only as previews in the list, so they are
// fetched again in full.

import { useState } from 'preact/hooks'
import type { ShownRecord } from '../../api/record.ts'
import { useAction } from '../../parts/action.ts'
import { Dialog, useIsOpen } from '../../parts/dialog.tsx'
import { bytes, counted } from '../../parts/format.ts'
import { Refusal } from '../../parts/notice.tsx'
import { readOne } from '../reader.ts'
import { CSV_HEAD, csvLine, ndjsonLine } from './lines.ts'

const FORMS = {
  ndjson: { type: 'application/x-ndjson', head: '', lineOf: ndjsonLine },
  csv: { type: 'text/csv', head: CSV_HEAD, lineOf: csvLine },
} as const

/** Maximum combined size of the long values, because the file is built in memory. */
const BYTES_MAX = 256 * 1024 * 1024
/** Delay before the download's object URL is revoked, by which time the browser has read the file. */
const KEPT_MS = 60_000

interface Listed {
  readonly topic: string
  readonly rows: readonly ShownRecord[]
}

export function ExportRecords({ topic, rows }: Listed) {
  // A snapshot of the rows when the dialog opened, unaffected by records that arrive later.
  const [taken, setTaken] = useState<readonly ShownRecord[] | null>(null)
  return (
    <>
      <button type="button" disabled={rows.length === 0} onClick={() => setTaken(rows)}>
        Export…
      </button>
      {taken !== null && <ExportDialog topic={topic} rows={taken} onClose={() => setTaken(null)} />}
    </>
  )
}

function ExportDialog({ topic, rows, onClose }: Listed & { onClose: () => void }) {
  const [done, setDone] = useState(0)
  const isOpen = useIsOpen()
  const saving = (ending: keyof typeof FORMS) => async (): Promise<void> => {
    const { type, head, lineOf } = FORMS[ending]
    const lines: string[] = [head]
    for (const [index, row] of rows.entries()) {
      setDone(index)
      lines.push(lineOf(row.valueBytes === undefined ? row : await whole(topic, row)))
      if (!isOpen()) return
    }
    save(`${topic}.${ending}`, new Blob(lines, { type }))
    onClose()
  }
  const [ndjson, csv] = [useAction(saving('ndjson')), useAction(saving('csv'))]
  const longBytes = rows.reduce((sum, { valueBytes = 0 }) => sum + valueBytes, 0)
  const isBusy = ndjson.isBusy || csv.isBusy
  const isTooMuch = longBytes > BYTES_MAX
  return (
    <Dialog title={`Export ${counted(rows.length, 'record')}`} onClose={onClose}>
      <p>
        The export contains the records currently listed, with their full values. To export an entire topic, use{' '}
        <code>naru consume</code>.
      </p>
      {isTooMuch && (
        <p class="notice warn">
          These records total {bytes(longBytes)}. The console can export at most {bytes(BYTES_MAX)}.
        </p>
      )}
      <div class="stack">
        <button type="button" class="primary" disabled={isBusy || isTooMuch} onClick={ndjson.run}>
          NDJSON (exact values)
        </button>
        <button type="button" disabled={isBusy || isTooMuch} onClick={csv.run}>
          CSV (for spreadsheets)
        </button>
        <p class="hint">
          The CSV export adds an apostrophe before values that a spreadsheet would evaluate as a formula or round as a
          number.
        </p>
      </div>
      {isBusy && <progress max={rows.length} value={done} aria-label="Export progress" />}
      <Refusal error={ndjson.error ?? csv.error} />
    </Dialog>
  )
}

async function whole(topic: string, { partition, offset }: ShownRecord): Promise<ShownRecord> {
  const record = await readOne(topic, partition, offset)
  if (record !== null) return record
  throw new Error(
    `The record at offset ${offset} of partition ${partition} no longer exists. Reload the list and export again.`,
  )
}

function save(name: string, file: Blob): void {
  const href = URL.createObjectURL(file)
  Object.assign(document.createElement('a'), { href, download: name }).click()
  setTimeout(() => URL.revokeObjectURL(href), KEPT_MS)
}
