// The Records tab of a topic: the toolbar, the record table and a side panel with either the open record or the publish
// form.

import { useState } from 'preact/hooks'
import type { Partition, Topic } from '../../../../../openapi/client/types.gen.ts'
import { mayOnTopic } from '../api/access.ts'
import type { ShownRecord } from '../api/record.ts'
import { ExportRecords } from './export/export-records.tsx'
import { counted } from '../parts/format.ts'
import { Loading, Refusal } from '../parts/notice.tsx'
import { linkTo, place } from '../place.ts'
import { PublishPanel } from './publish-panel.tsx'
import { RecordPanel } from './record-panel.tsx'
import { RecordTable } from './record-table.tsx'
import { RecordTools } from './record-tools.tsx'
import { NoRecords } from './no-records.tsx'
import { LeftOut, LiveStanding } from './live-standing.tsx'
import { SearchStanding } from './search-standing.tsx'
import { type Browsed, type Query, useRecords } from './use-records.ts'

export function RecordsView({ topic }: { topic: Topic }) {
  const query = queryOf(topic.topic, place.value.query)
  const { browsed, tail, search, more, again } = useRecords(query)
  const opened = place.value.query.get('at')
  const isPublishing = place.value.query.has('publish') && mayOnTopic('write', topic.topic)
  const [draft, setDraft] = useState<ShownRecord | null>(null)
  const rows = (search ?? tail)?.rows.value ?? browsed.rows
  const isEmpty = search === null && rows.length === 0 && !browsed.isReading && browsed.problem === null
  const held = topic.partitions.reduce((sum, one) => {
    return browsed.ends.has(one.partition) ? sum + (one.highWatermark ?? 0) - readableEnd(one) : sum
  }, 0)
  return (
    <div class={`records ${opened === null && !isPublishing ? '' : 'beside'}`}>
      <div class="list record-rows">
        <RecordTools topic={topic} query={query}>
          <ExportRecords topic={topic.topic} rows={rows} />
          {tail === null ? (
            search === null && <NewerRecords topic={topic} browsed={browsed} query={query} onShow={again} />
          ) : (
            <LiveStanding tail={tail} isReading={opened !== null} />
          )}
        </RecordTools>
        {tail !== null && <LeftOut tail={tail} />}
        {search !== null && <SearchStanding search={search} />}
        <Refusal error={browsed.problem} onRetry={again} />
        {browsed.missing.length > 0 && (
          <p class="notice warn">
            This list is incomplete, because these partitions are unavailable: {browsed.missing.join(', ')}.
          </p>
        )}
        {held > 0 && (
          <p class="notice warn">
            {counted(held, 'record')} {held === 1 ? 'is' : 'are'} blocked by an{' '}
            <a href={linkTo(['transactions'])}>open transaction</a> until it commits or aborts.
          </p>
        )}
        {isEmpty && !browsed.hasMore ? (
          held === 0 && <NoRecords topic={topic} query={query} />
        ) : (
          <RecordTable
            topic={topic.topic}
            rows={rows}
            opened={opened}
            isOldestFirst={query.from !== null || search !== null}
            tail={tail}
            foot={search === null && <Foot browsed={browsed} isLive={tail !== null} query={query} onMore={more} />}
          />
        )}
      </div>
      {isPublishing ? (
        <PublishPanel topic={topic} draft={draft} onPublished={() => tail === null && again()} />
      ) : (
        opened !== null && <RecordPanel topic={topic.topic} at={opened} rows={rows} onCopy={setDraft} />
      )}
    </div>
  )
}

function queryOf(topic: string, query: URLSearchParams): Query {
  const partition = query.get('partition')
  return {
    topic,
    partition: partition === null ? null : Number(partition),
    from: query.get('from'),
    tags: query.get('tags') ?? '',
    isLive: query.has('live'),
    find: query.get('find') ?? '',
  }
}

/**
 * Returns the offset up to which a partition is readable. Later records are blocked by an open transaction. Returns 0
 * if the partition has no leader.
 */
function readableEnd({ highWatermark, lastStableOffset }: Partition): number {
  return lastStableOffset ?? highWatermark ?? 0
}

/** A button that shows how many records have arrived since the list was loaded, and reloads the list. */
function NewerRecords(props: { topic: Topic; browsed: Browsed; query: Query; onShow: () => void }) {
  const { topic, browsed, query, onShow } = props
  if (query.from !== null || browsed.isReading) return null
  const newer = topic.partitions.reduce((sum, one) => {
    const end = browsed.ends.get(one.partition)
    return end === undefined ? sum : sum + Math.max(readableEnd(one) - end, 0)
  }, 0)
  if (newer === 0) return null
  return (
    <button type="button" class="newer" onClick={onShow}>
      Show {counted(newer, 'new record')}
    </button>
  )
}

/** The table footer, which offers to load more records or marks the end of the list. */
function Foot(props: { browsed: Browsed; isLive: boolean; query: Query; onMore: () => void }) {
  const { browsed, isLive, query, onMore } = props
  if (browsed.isReading) return <Loading />
  if (isLive || browsed.problem !== null) return null
  const isBack = query.from === null
  const looked = query.tags === '' ? '' : ` (${counted(browsed.scanned, 'record')} scanned)`
  if (!browsed.hasMore) {
    return (
      <p class="foot">
        {isBack ? 'No older records' : 'No more records'}
        {looked}
      </p>
    )
  }
  return (
    <p class="foot">
      <button type="button" onClick={onMore}>
        {isBack ? 'Load older records' : 'Load more records'}
      </button>
      {looked}
    </p>
  )
}
