// The empty state of the record table, which suggests clearing the filters or publishing a record.

import type { Topic } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../api/access.ts'
import { apiPath } from '../api/urls.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { EmptyState } from '../parts/notice.tsx'
import { linkWithQuery } from '../router.ts'
import type { RecordQuery } from './use-records.ts'

export function EmptyRecordList({ topic, query }: { topic: Topic; query: RecordQuery }) {
  if (query.tags !== '' || query.from !== null || query.partition !== null) {
    return (
      <EmptyState title="No matching records">
        <p>
          {query.tags === ''
            ? 'There are no records in the selected partition or range.'
            : `No record has any of these tags: ${query.tags.replaceAll(',', ', ')}.`}{' '}
          <a href={linkWithQuery({ tags: null, from: null, partition: null })}>Clear filters</a>
        </p>
      </EmptyState>
    )
  }
  const to = apiPath`v1/topics/${topic.topic}/records`
  const text = buildCurlCommand(to, { method: 'POST', contentType: 'text/plain', body: 'hello' })
  const hasHadRecords = topic.partitions.some(({ highWatermark }) => (highWatermark ?? 0) > 0)
  return (
    <EmptyState title={hasHadRecords ? 'No records remain' : 'No records yet'}>
      {hasHadRecords && isAllowedOnTopic('alter', topic.topic) && (
        <p>A search also finds the expired records that have not been deleted yet.</p>
      )}
      <p>{query.isLive ? 'New records appear here as they arrive. ' : ''}Publish a record from a terminal:</p>
      <CodeSnippet text={text} label="Publish with curl" />
      {isAllowedOnTopic('write', topic.topic) && (
        <p>
          <a class="button primary" href={linkWithQuery({ publish: 1 })}>
            Publish from the console
          </a>
        </p>
      )}
    </EmptyState>
  )
}
