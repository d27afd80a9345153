// The empty state of the record table, which suggests clearing the filters or publishing a record.

import type { Topic } from '../../../../../openapi/client/types.gen.ts'
import { mayOnTopic } from '../api/access.ts'
import { path } from '../api/address.ts'
import { curlOf } from '../api/curl.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { Empty } from '../parts/notice.tsx'
import { linkWith } from '../place.ts'
import type { Query } from './use-records.ts'

export function NoRecords({ topic, query }: { topic: Topic; query: Query }) {
  if (query.tags !== '' || query.from !== null || query.partition !== null) {
    return (
      <Empty title="No matching records">
        <p>
          {query.tags === ''
            ? 'There are no records in the selected partition or range.'
            : `No record has any of these tags: ${query.tags.replaceAll(',', ', ')}.`}{' '}
          <a href={linkWith({ tags: null, from: null, partition: null })}>Clear filters</a>
        </p>
      </Empty>
    )
  }
  const to = path`v1/topics/${topic.topic}/records`
  const text = curlOf(to, { method: 'POST', contentType: 'text/plain', body: 'hello' })
  return (
    <Empty title="No records yet">
      <p>{query.isLive ? 'New records appear here as they arrive. ' : ''}Publish a record from a terminal:</p>
      <CodeLine text={text} label="Publish with curl" />
      {mayOnTopic('write', topic.topic) && (
        <p>
          <a class="button primary" href={linkWith({ publish: 1 })}>
            Publish from the console
          </a>
        </p>
      )}
    </Empty>
  )
}
