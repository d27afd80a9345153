// The detail panel for one record. It uses the listed record if possible, and otherwise fetches it, as when the page is
// opened from a link.

import { useEffect, useState } from 'preact/hooks'
import { mayOnTopic } from '../api/access.ts'
import { path } from '../api/address.ts'
import { curlOf } from '../api/curl.ts'
import { placeOf, type ShownRecord } from '../api/record.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { ago, dateTime, spelt, zoneName } from '../parts/format.ts'
import { Icon } from '../parts/icon.tsx'
import { Loading, Refusal } from '../parts/notice.tsx'
import { linkWith } from '../place.ts'
import { readOne } from './reader.ts'
import { linkToRecord, Tag } from './record-table.tsx'
import { RecordValue } from './record-value.tsx'

/** Values larger than this are loaded only on request. */
const LOADED_BYTES_MAX = 256 * 1024

interface RecordPanelProps {
  readonly topic: string
  /** The record's partition and offset, as formatted by `formatRecordPosition`. */
  readonly at: string
  readonly rows: readonly ShownRecord[]
  readonly onCopy: (record: ShownRecord) => void
}

export function RecordPanel({ topic, at, rows, onCopy }: RecordPanelProps) {
  const [partition, offset] = at.split('.').map(Number)
  const index = rows.findIndex((row) => placeOf(row) === at)
  const listed: ShownRecord | undefined = rows[index]
  const [read, setRead] = useState<{ at: string; record: ShownRecord | null; problem: Error | null } | null>(null)
  const own = read?.at === at ? read : null
  const load = (): void => {
    readOne(topic, partition, offset).then(
      (record) => setRead({ at, record, problem: null }),
      (problem: Error) => setRead({ at, record: null, problem }),
    )
  }
  const isWhole = listed !== undefined && listed.valueBytes === undefined
  const isLong = (listed?.valueBytes ?? 0) > LOADED_BYTES_MAX
  useEffect(() => {
    if (!isWhole && !isLong && own === null) load()
  }, [topic, at, isWhole, isLong])
  const record = own?.record ?? listed ?? null
  return (
    <aside class="panel" aria-label="Record">
      <header>
        <h2>
          Partition {partition}, offset {offset}
        </h2>
        <Neighbour row={rows[index - 1]} name="Previous record" sign="↑" />
        <Neighbour row={listed === undefined ? undefined : rows[index + 1]} name="Next record" sign="↓" />
        <a class="button quiet" href={linkWith({ at: null })} aria-label="Close record details">
          <Icon name="close" />
        </a>
      </header>
      <Refusal error={own?.problem ?? null} />
      {record === null ? (
        own === null ? (
          <Loading />
        ) : (
          own.problem === null && <p>There is no record at this offset.</p>
        )
      ) : (
        <Detail topic={topic} record={record} onCopy={onCopy} onLoad={load} />
      )}
    </aside>
  )
}

function Neighbour({ row, name, sign }: { row: ShownRecord | undefined; name: string; sign: string }) {
  if (row === undefined) return null
  return (
    <a class="button quiet" href={linkToRecord(row)} aria-label={name} title={name}>
      {sign}
    </a>
  )
}

interface DetailProps extends Pick<RecordPanelProps, 'topic' | 'onCopy'> {
  readonly record: ShownRecord
  /** Loads the full value. */
  readonly onLoad: () => void
}

function Detail({ topic, record, onCopy, onLoad }: DetailProps) {
  const { partition, offset, appendedAt, timestamp, key, keyBase64, tags = [], headers = {} } = record
  const stored = path`v1/topics/${topic}/partitions/${partition}/records/${offset}`
  return (
    <>
      <dl class="facts">
        <Fact name="Appended">
          {dateTime(appendedAt)} {zoneName()}, {ago(appendedAt)}
        </Fact>
        {timestamp !== appendedAt && (
          <Fact name="Timestamp">
            {dateTime(timestamp)} {zoneName()}
          </Fact>
        )}
        {key !== undefined && (
          <Fact name="Key">
            <code>{spelt(key)}</code>
          </Fact>
        )}
        {keyBase64 !== undefined && (
          <Fact name="Key (Base64)">
            <code>{keyBase64}</code>
          </Fact>
        )}
        {tags.length > 0 && (
          <Fact name="Tags">
            {tags.map((tag) => (
              <Tag key={tag} name={tag} />
            ))}
          </Fact>
        )}
        {Object.entries(headers).map(([name, value]) => (
          <Fact key={name} name={name}>
            <code>{spelt(value)}</code>
          </Fact>
        ))}
      </dl>
      <RecordValue record={record} stored={stored} onLoad={onLoad} />
      <CodeLine text={curlOf(stored)} label="Read this value with curl" />
      {mayOnTopic('write', topic) && record.valueBytes === undefined && (
        <p>
          <a class="button" href={linkWith({ at: null, publish: 1 })} onClick={() => onCopy(record)}>
            Publish a copy…
          </a>
        </p>
      )}
    </>
  )
}

function Fact({ name, children }: { name: string; children: preact.ComponentChildren }) {
  return (
    <div>
      <dt>{spelt(name)}</dt>
      <dd>{children}</dd>
    </div>
  )
}
