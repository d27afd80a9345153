// A dialog that checks a permission. The broker authorizes the action as it would for a real request, but does not
// perform it.

import { useState } from 'preact/hooks'
import type { AccessTold, Key } from '../../../../../openapi/client/types.gen.ts'
import { JSON_TYPE, send } from '../api/ask.ts'
import { curlOf } from '../api/curl.ts'
import { useAction } from '../parts/action.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { Dialog } from '../parts/dialog.tsx'
import { spelt } from '../parts/format.ts'
import { Refusal } from '../parts/notice.tsx'

const CHECK = 'v1/access/check'
/** The actions that can be checked, each followed by its resource type. */
const DEEDS = [
  ...['read', 'write', 'describe', 'create', 'alter', 'delete'].map((action) => `${action} topic`),
  ...['consume', 'describe', 'alter', 'delete'].map((action) => `${action} group`),
  ...['monitor', 'operate', 'access'].map((action) => `${action} cluster`),
]

export function CheckDialog({ keys, onClose }: { keys: readonly Key[]; onClose: () => void }) {
  const [principal, setPrincipal] = useState('anonymous')
  const [deed, setDeed] = useState(DEEDS[0])
  const [name, setName] = useState('')
  const [told, setTold] = useState<(AccessTold & { body: string }) | null>(null)
  const [action, on] = deed.split(' ')
  const asked = { principal, action, ...(on !== 'cluster' && { [on]: name }) }
  const body = JSON.stringify(asked)
  const { isBusy, error, run } = useAction(async () =>
    setTold({ ...(await send<AccessTold>('POST', CHECK, asked)), body }),
  )
  return (
    <Dialog title="Check a permission" onClose={onClose}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault()
          run()
        }}
      >
        <label>
          API key
          <select value={principal} onChange={({ currentTarget }) => setPrincipal(currentTarget.value)}>
            <option value="anonymous">No key (anonymous)</option>
            {keys.map((key) => (
              <option key={key.id} value={`key:${key.id}`}>
                {key.id}: {spelt(key.name)}
              </option>
            ))}
          </select>
        </label>
        <label>
          Action
          <select value={deed} onChange={({ currentTarget }) => setDeed(currentTarget.value)}>
            {DEEDS.map((one) => (
              <option key={one}>{one}</option>
            ))}
          </select>
        </label>
        {on !== 'cluster' && (
          <label>
            {on === 'topic' ? 'Topic' : 'Group'} name
            <input
              required
              autocomplete="off"
              spellcheck={false}
              value={name}
              onInput={({ currentTarget }) => setName(currentTarget.value)}
            />
          </label>
        )}
        <Refusal error={error} />
        <button class="primary" disabled={isBusy}>
          Check
        </button>
        <p role="status">
          {told?.body === body && (
            <>
              <strong class={told.allowed ? 'good' : 'bad'}>{told.allowed ? 'Allowed' : 'Denied'}</strong>:{' '}
              {spelt(told.because)}
            </>
          )}
        </p>
      </form>
      <CodeLine
        text={curlOf(CHECK, { method: 'POST', contentType: JSON_TYPE, body })}
        label="Equivalent curl command"
      />
    </Dialog>
  )
}
