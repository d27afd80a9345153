// A dialog that adds partitions to a topic. Existing records do not move. The dialog estimates the share of keys that
// will map to a new partition, because ordering is not preserved across that change.

import { useState } from 'preact/hooks'
import type { Topic } from '../../../../../openapi/client/types.gen.ts'
import { apiPath } from '../api/urls.ts'
import { sendJson } from '../api/request.ts'
import { buildJsonCurlCommand } from '../api/curl.ts'
import { FormDialog } from '../parts/form-dialog.tsx'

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
  const submit = async (): Promise<void> => {
    await sendJson('POST', at, body)
    onDone()
    onClose()
  }
  return (
    <FormDialog
      title="Add partitions"
      button="Add partitions"
      curl={buildJsonCurlCommand('POST', at, body)}
      onSubmit={submit}
      onClose={onClose}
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
    </FormDialog>
  )
}
