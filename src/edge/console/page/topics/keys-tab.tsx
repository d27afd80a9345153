// The Keys tab of a topic with a key index. It lists the keys page by page, and shows the value and ETag of one key.

import { useEffect, useState } from 'preact/hooks'
import type { RecordKeyList } from '../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../api/polling.ts'
import type { ConsoleRecord } from '../api/record.ts'
import { ApiError, fetchHeaders } from '../api/request.ts'
import { apiPath, withQueryParams } from '../api/urls.ts'
import { liveNow } from '../parts/clock.ts'
import { CopyButton } from '../parts/code-line.tsx'
import { escapeBidiControls } from '../parts/format.ts'
import { Icon } from '../parts/icon.tsx'
import { ErrorNotice, LoadingIndicator } from '../parts/notice.tsx'
import { DataTable, type TableColumn } from '../parts/table.tsx'
import { TextField } from '../parts/text-field.tsx'
import { RelativeTime } from '../parts/time.tsx'
import { describeKey } from '../parts/typed-input.ts'
import { fetchShownRecord } from '../records/merged-reader.ts'
import { RecordMetadataList } from '../records/record-panel.tsx'
import { RecordValueViewer } from '../records/record-value.tsx'
import { currentRoute, linkWithQuery, replaceRouteQuery } from '../router.ts'

type ListedKey = RecordKeyList['keys'][number]

const UNLISTED_KEY_REFRESH_MS = 5_000
const PAGE_KEYS = 100

const COLUMNS: readonly TableColumn<ListedKey>[] = [
  {
    title: 'Key',
    kind: 'code name',
    cell: ({ key, keyEncoding }) => escapeBidiControls(key) + (keyEncoding === undefined ? '' : ` (${keyEncoding})`),
  },
  { title: 'Partition · Offset', kind: 'place', cell: ({ partition, offset }) => `${partition} · ${offset}` },
  { title: 'Written', kind: 'when', cell: ({ appendedAt }) => <RelativeTime at={appendedAt} /> },
]

export function TopicKeysTab({ topic }: { topic: string }) {
  const { query } = currentRoute.value
  const cursor = query.get('cursor') ?? undefined
  const chosen = query.get('key') ?? ''
  const isEncoded = query.has('encoded')
  const { answer, problem, reload } = usePolledResource<RecordKeyList>(
    withQueryParams(apiPath`v1/topics/${topic}/keys`, { limit: PAGE_KEYS, cursor }),
  )
  const isChosen = ({ key, keyEncoding }: ListedKey): boolean =>
    key === chosen && (keyEncoding !== undefined) === isEncoded
  const pageLinks = (
    <p class="foot actions">
      {cursor !== undefined && <a href={linkWithQuery({ cursor: null })}>First page</a>}
      {typeof answer?.cursor === 'string' && <a href={linkWithQuery({ cursor: answer.cursor })}>Next page</a>}
    </p>
  )
  return (
    <div class={chosen === '' ? 'records jobs' : 'records jobs beside'}>
      <div class="list record-rows">
        <div class="tools">
          <TextField
            label="Look up"
            hint="exact key"
            title="Show the newest value of this key"
            value={isEncoded ? '' : chosen}
            isWide
            onDone={(key) => replaceRouteQuery({ key, encoded: null })}
          />
        </div>
        <ErrorNotice error={problem} onRetry={reload} />
        {answer === null ? (
          problem === null && <LoadingIndicator />
        ) : answer.keys.length === 0 ? (
          <>
            <p class="muted">
              {cursor === undefined && answer.cursor === null ? 'The topic has no keys.' : 'This page has no keys.'}
            </p>
            {pageLinks}
          </>
        ) : (
          <DataTable
            label="Keys"
            columns={COLUMNS}
            rows={answer.keys}
            keyOf={({ partition, offset }) => `${partition}.${offset}`}
            linkOf={({ key, keyEncoding }) => linkWithQuery({ key, encoded: keyEncoding === undefined ? null : 1 })}
            isCurrent={isChosen}
            fills
            foot={pageLinks}
          />
        )}
      </div>
      {chosen !== '' && (
        <KeyPanel
          key={`${isEncoded} ${chosen}`}
          topic={topic}
          name={chosen}
          isEncoded={isEncoded}
          listedEtag={answer?.keys.find(isChosen)?.etag}
        />
      )}
    </div>
  )
}

interface KeyValue {
  readonly etag: string
  readonly record: ConsoleRecord
}

/** Returns null if the key has no value. */
async function fetchKeyValue(topic: string, name: string, isEncoded: boolean): Promise<KeyValue | null> {
  // The key is always sent encoded, because a URL cannot have `.` or `..` as a path segment.
  const bytes = String.fromCharCode(...new TextEncoder().encode(name))
  const encoded = isEncoded ? name : btoa(bytes).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')
  try {
    const headers = await fetchHeaders(apiPath`v1/topics/${topic}/keys/${encoded}?keyEncoding=base64url`)
    const record = await fetchShownRecord(
      topic,
      Number(headers.get('naru-partition')),
      Number(headers.get('naru-offset')),
    )
    return record === null ? null : { etag: headers.get('etag')!, record }
  } catch (error) {
    if (error instanceof ApiError && error.problem.code === 'key-not-found') return null
    throw error
  }
}

/** Shows the value of a key, and loads it again when the key's ETag in the list changes, or periodically if it is not listed. */
function KeyPanel(props: { topic: string; name: string; isEncoded: boolean; listedEtag: string | undefined }) {
  const { topic, name, isEncoded, listedEtag } = props
  const [{ value, problem }, setRead] = useState<{ value?: KeyValue | null; problem?: Error }>({})
  const version = listedEtag ?? Math.floor(liveNow() / UNLISTED_KEY_REFRESH_MS)
  useEffect(() => {
    let isCurrent = true
    fetchKeyValue(topic, name, isEncoded).then(
      (found) => isCurrent && setRead({ value: found }),
      (error: Error) => isCurrent && setRead({ problem: error }),
    )
    return () => (isCurrent = false)
  }, [topic, version])
  return (
    <aside class="panel" aria-label="Key">
      <header>
        <h2 class="wraps">{escapeBidiControls(describeKey(name) ?? name)}</h2>
        <a class="button quiet" href={linkWithQuery({ key: null, encoded: null })} aria-label="Close key details">
          <Icon name="close" />
        </a>
      </header>
      <ErrorNotice error={problem ?? null} />
      {value === undefined && problem === undefined && <LoadingIndicator />}
      {value === null && <p>The key has no value.</p>}
      {value !== undefined && value !== null && (
        <>
          <p>
            ETag <code>{value.etag}</code> <CopyButton text={value.etag} what="the ETag" />
          </p>
          <RecordValueViewer
            record={value.record}
            stored={apiPath`v1/topics/${topic}/partitions/${value.record.partition}/records/${value.record.offset}`}
          />
          <RecordMetadataList record={value.record} />
        </>
      )}
    </aside>
  )
}
