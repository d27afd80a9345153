// The getting-started commands that the console shows if the broker has no topics.

import { mayOnSomeTopic } from '../api/access.ts'
import { curlFollowing, curlOf } from '../api/curl.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { Empty } from '../parts/notice.tsx'

const RECORDS = 'v1/topics/hello/records'

export function FirstMinute() {
  return (
    <Empty title="No topics yet">
      <p>A topic is an ordered log of records. Publish a record to create your first topic:</p>
      <CodeLine
        text={curlOf(RECORDS, { method: 'POST', contentType: 'text/plain', body: 'hello from curl' })}
        label="Publish with curl"
      />
      <p>Read the records. Reading does not remove them:</p>
      <CodeLine text={curlOf(RECORDS)} label="Read with curl" />
      <p>Or stream records as they arrive:</p>
      <CodeLine text={curlFollowing(`${RECORDS}?follow=true`)} label="Stream with curl" />
      {mayOnSomeTopic('create') && (
        <p>
          <a class="button primary" href="#/topics?new=1">
            New topic
          </a>
        </p>
      )}
    </Empty>
  )
}
