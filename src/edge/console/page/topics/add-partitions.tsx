// A dialog that adds partitions to a topic. Existing records do not move. The dialog estimates the share of keys that
// will map to a new partition, because ordering is not preserved across that change.

import { useState } from 'preact/hooks'
import type { Topic } from '../../../../../openapi/client/types.gen.ts'
import { apiPath } from '../api/urls.ts'
import { JSON_TYPE, sendJson } from '../api/request.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { useAsyncAction } from '../parts/action.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { Dialog } from '../parts/dialog.tsx'
import { ErrorNotice } from '../parts/notice.tsx'

interface AddPartitionsDialogProps {
  readonly topic: Topic
  readonly onClose: () => void
  readonly onDone: () => void
}

export function AddPartitionsDialog({ topic, onClose, onDone }: AddPartitionsDialogProps) {
  const now = topic.partitions.length
  const [count, setCount] = useState(now + 1)
  const at = apiPath`v1/topics/${topic.topic}/partitions`
  const body = { count }
  const { isBusy, error, run } = useAsyncAction(async () => {
    await sendJson('POST', at, body)
    onDone()
    onClose()
  })
  return (
    <Dialog title="Add partitions" onClose={onClose}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault()
          run()
        }}
      >
        <label>
          New partition count
          <input
            type="number"
            min={now + 1}
            max={1024}
            required
            value={count}
            onInput={({ currentTarget }) => setCount(currentTarget.valueAsNumber)}
          />
          <small class="hint">
            The current count is {now}. About {Math.round((100 * (count - now)) / Math.max(count, 1))}% of the keys will
            map to a new partition. Existing records are not moved.
          </small>
        </label>
        <ErrorNotice error={error} />
        <button class="primary" disabled={isBusy}>
          Add partitions
        </button>
      </form>
      <CodeSnippet
        text={buildCurlCommand(at, { method: 'POST', contentType: JSON_TYPE, body: JSON.stringify(body) })}
        label="Equivalent curl command"
      />
    </Dialog>
  )
}
