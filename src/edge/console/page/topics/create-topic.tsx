// A dialog that creates a topic from a name and a partition count and then opens it. Validation errors come from the
// broker.

import { useState } from 'preact/hooks'
import { apiPath } from '../api/urls.ts'
import { sendJson } from '../api/request.ts'
import { buildJsonCurlCommand } from '../api/curl.ts'
import { FormDialog } from '../parts/form-dialog.tsx'
import { navigateTo, buildRouteLink } from '../router.ts'

export function CreateTopicDialog({ onClose }: { onClose: () => void }) {
  const [name, setName] = useState('')
  const [partitions, setPartitions] = useState(1)
  const to = apiPath`v1/topics/${name}`
  const body = { partitions }
  const submit = async (): Promise<void> => {
    await sendJson('PUT', to, body)
    onClose()
    navigateTo(buildRouteLink(['topics', name]))
  }
  return (
    <FormDialog
      title="New topic"
      button="Create"
      curl={name === '' ? null : buildJsonCurlCommand('PUT', to, body)}
      onSubmit={submit}
      onClose={onClose}
    >
      <label>
        Name
        <input
          required
          maxLength={249}
          pattern="[A-Za-z0-9._\-]+"
          placeholder="orders"
          title="Use only letters, digits, dots, dashes and underscores"
          autocomplete="off"
          spellcheck={false}
          value={name}
          onInput={({ currentTarget }) => setName(currentTarget.value)}
        />
      </label>
      <label>
        Partitions
        <input
          type="number"
          min={1}
          max={1024}
          required
          value={partitions}
          onInput={({ currentTarget }) => setPartitions(currentTarget.valueAsNumber)}
        />
        <small class="hint">
          The partition count limits how many members of a consumer group can read in parallel. Records with the same
          key go to the same partition and stay in order. You can add partitions later.
        </small>
      </label>
    </FormDialog>
  )
}
