// A dialog that adds partitions to a topic. Existing records do not move. The dialog estimates the share of keys that
// will map to a new partition, because ordering is not preserved across that change.

import { useState } from 'preact/hooks'
import type { Topic } from '../../../../../openapi/client/types.gen.ts'
import { path } from '../api/address.ts'
import { JSON_TYPE, send } from '../api/ask.ts'
import { curlOf } from '../api/curl.ts'
import { useAction } from '../parts/action.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { Dialog } from '../parts/dialog.tsx'
import { Refusal } from '../parts/notice.tsx'

interface AddPartitionsProps {
  readonly topic: Topic
  readonly onClose: () => void
  readonly onDone: () => void
}

export function AddPartitions({ topic, onClose, onDone }: AddPartitionsProps) {
  const now = topic.partitions.length
  const [count, setCount] = useState(now + 1)
  const at = path`v1/topics/${topic.topic}/partitions`
  const body = { count }
  const { isBusy, error, run } = useAction(async () => {
    await send('POST', at, body)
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
        <Refusal error={error} />
        <button class="primary" disabled={isBusy}>
          Add partitions
        </button>
      </form>
      <CodeLine
        text={curlOf(at, { method: 'POST', contentType: JSON_TYPE, body: JSON.stringify(body) })}
        label="Equivalent curl command"
      />
    </Dialog>
  )
}
