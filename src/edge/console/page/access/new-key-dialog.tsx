// A dialog that creates an API key for a predefined role. It shows the equivalent API request, which the user can edit
// to grant more specific permissions.

import { useState } from 'preact/hooks'
import type { Grant, NewKey } from '../../../../../openapi/client/types.gen.ts'
import { FULL_ACCESS_GRANTS } from '../api/access.ts'
import { sendJson } from '../api/request.ts'
import { buildJsonCurlCommand } from '../api/curl.ts'
import { FormDialog } from '../parts/form-dialog.tsx'

type Role = 'produce' | 'consume' | 'both' | 'sqs' | 'monitor' | 'everything'

const ROLE_LABELS: Readonly<Record<Role, string>> = {
  consume: 'Consumer: read topics and join consumer groups',
  produce: 'Producer: create and write to topics',
  both: 'Producer and consumer',
  sqs: 'SQS client: create queues, and send and receive messages',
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
  const body = {
    name,
    grants: grantsFor(purpose, topics.split(/[\s,]+/).filter(Boolean)),
    ...(purpose === 'sqs' && { sqs: true }),
  }
  const submit = async (): Promise<void> => onCreated(await sendJson('POST', 'v1/keys', body))
  const isForTopics = purpose === 'produce' || purpose === 'consume' || purpose === 'both' || purpose === 'sqs'
  return (
    <FormDialog
      title="New API key"
      button="Create key"
      curl={name === '' ? null : buildJsonCurlCommand('POST', 'v1/keys', body)}
      onSubmit={submit}
      onClose={onClose}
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
    </FormDialog>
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
    case 'sqs':
      return [{ ...reading, groups: topics }, writing]
    case 'monitor':
      return [{ actions: ['describe', 'monitor'], topics: ['*'], groups: ['*'], cluster: true }]
    case 'everything':
      return [...FULL_ACCESS_GRANTS]
  }
}
