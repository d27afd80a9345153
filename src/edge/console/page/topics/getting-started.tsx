// The getting-started commands that the console shows if the broker has no topics.

import { isAllowedOnSomeTopic } from '../api/access.ts'
import { buildStreamingCurlCommand, buildCurlCommand } from '../api/curl.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { EmptyState } from '../parts/notice.tsx'

const EXAMPLE_RECORDS_PATH = 'v1/topics/hello/records'

export function GettingStarted() {
  return (
    <EmptyState title="No topics yet">
      <p>A topic is an ordered log of records. Publish a record to create your first topic:</p>
      <CodeSnippet
        text={buildCurlCommand(EXAMPLE_RECORDS_PATH, {
          method: 'POST',
          contentType: 'text/plain',
          body: 'hello from curl',
        })}
        label="Publish with curl"
      />
      <p>Read the records. Reading does not remove them:</p>
      <CodeSnippet text={buildCurlCommand(EXAMPLE_RECORDS_PATH)} label="Read with curl" />
      <p>Or stream records as they arrive:</p>
      <CodeSnippet text={buildStreamingCurlCommand(`${EXAMPLE_RECORDS_PATH}?follow=true`)} label="Stream with curl" />
      {isAllowedOnSomeTopic('create') && (
        <p>
          <a class="button primary" href="#/topics?new=1">
            New topic
          </a>
        </p>
      )}
    </EmptyState>
  )
}
