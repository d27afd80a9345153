// A dialog that creates an API key for a predefined role. It shows the equivalent API request, which can be adapted for
// finer grants.

import { useState } from 'preact/hooks'
import type { Grant, NewKey } from '../../../../../openapi/client/types.gen.ts'
import { JSON_TYPE, sendJson } from '../api/request.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { useAsyncAction } from '../parts/action.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { Dialog } from '../parts/dialog.tsx'
import { ErrorNotice } from '../parts/notice.tsx'

type Role = 'produce' | 'consume' | 'both' | 'monitor' | 'everything'

const ROLE_LABELS: Readonly<Record<Role, string>> = {
  consume: 'Consumer: read topics and join consumer groups',
  produce: 'Producer: create and write to topics',
  both: 'Producer and consumer',
  monitor: 'Monitoring: view health and metrics, but no records',
  everything: 'Admin: full access, including key management',
}

interface NewKeyDialogProps {
  readonly onClose: () => void
  readonly onCreated: (key: NewKey) => void
}

export function NewKeyDialog({ onClose, onCreated }: NewKeyDialogProps) {
  const [name, setName] = useState('')
  const [purpose, setPurpose] = useState<Role>('consume')
  const [topics, setTopics] = useState('*')
  const body = { name, grants: grantsFor(purpose, topics.split(/[\s,]+/).filter(Boolean)) }
  const { isBusy, error, run } = useAsyncAction(async () => onCreated(await sendJson('POST', 'v1/keys', body)))
  const isForTopics = purpose === 'produce' || purpose === 'consume' || purpose === 'both'
  return (
    <Dialog title="New API key" onClose={onClose}>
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
            maxLength={256}
            placeholder="billing-service"
            autocomplete="off"
            value={name}
            onInput={({ currentTarget }) => setName(currentTarget.value)}
          />
        </label>
        <label>
          Role
          <select value={purpose} onChange={({ currentTarget }) => setPurpose(currentTarget.value as Role)}>
            {Object.entries(ROLE_LABELS).map(([one, words]) => (
              <option key={one} value={one}>
                {words}
              </option>
            ))}
          </select>
        </label>
        {isForTopics && (
          <label>
            Topics
            <input
              required
              autocomplete="off"
              spellcheck={false}
              value={topics}
              onInput={({ currentTarget }) => setTopics(currentTarget.value)}
            />
            <small class="hint">
              Separate topic names with commas. A trailing <code>*</code> matches a prefix, as in <code>logs.*</code>.
            </small>
          </label>
        )}
        <ErrorNotice error={error} />
        <button class="primary" disabled={isBusy}>
          Create key
        </button>
      </form>
      {name !== '' && (
        <CodeSnippet
          text={buildCurlCommand('v1/keys', { method: 'POST', contentType: JSON_TYPE, body: JSON.stringify(body) })}
          label="Equivalent curl command"
        />
      )}
    </Dialog>
  )
}

function grantsFor(purpose: Role, topics: string[]): Grant[] {
  const reading: Grant = { actions: ['read', 'consume'], topics, groups: ['*'] }
  const writing: Grant = { actions: ['write', 'create'], topics }
  switch (purpose) {
    case 'consume':
      return [reading]
    case 'produce':
      return [writing]
    case 'both':
      return [reading, writing]
    case 'monitor':
      return [{ actions: ['describe', 'monitor'], topics: ['*'], groups: ['*'], cluster: true }]
    case 'everything':
      return [
        {
          actions: [
            ...(['describe', 'read', 'write', 'create', 'alter', 'delete'] as const),
            ...(['consume', 'monitor', 'operate', 'access'] as const),
          ],
          topics: ['*'],
          groups: ['*'],
          cluster: true,
        },
      ]
  }
}
