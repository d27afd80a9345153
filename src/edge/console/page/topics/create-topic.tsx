// A dialog that creates a topic from a name and a partition count and then opens it. Validation errors come from the
// broker.

import { useState } from 'preact/hooks'
import { apiPath } from '../api/urls.ts'
import { JSON_TYPE, sendJson } from '../api/request.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { useAsyncAction } from '../parts/action.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { Dialog } from '../parts/dialog.tsx'
import { ErrorNotice } from '../parts/notice.tsx'
import { navigateTo, buildRouteLink } from '../router.ts'

export function CreateTopicDialog({ onClose }: { onClose: () => void }) {
  const [name, setName] = useState('')
  const [partitions, setPartitions] = useState(1)
  const to = apiPath`v1/topics/${name}`
  const body = { partitions }
  const { isBusy, error, run } = useAsyncAction(async () => {
    await sendJson('PUT', to, body)
    onClose()
    navigateTo(buildRouteLink(['topics', name]))
  })
  return (
    <Dialog title="New topic" onClose={onClose}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault()
          run()
        }}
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
        <ErrorNotice error={error} />
        <button class="primary" disabled={isBusy}>
          Create
        </button>
      </form>
      {name !== '' && (
        <CodeSnippet
          text={buildCurlCommand(to, { method: 'PUT', contentType: JSON_TYPE, body: JSON.stringify(body) })}
          label="Equivalent curl command"
        />
      )}
    </Dialog>
  )
}
