// The Access screen, which shows whether authentication is on and lists the API keys with their permissions. A key's
// secret is shown only once, when the key is created.

import { useState } from 'preact/hooks'
import type { Access, Key, KeyList, NewKey } from '../../../../../openapi/client/types.gen.ts'
import { absolute, path } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { send } from '../api/ask.ts'
import { curlOf } from '../api/curl.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { Confirm } from '../parts/confirm.tsx'
import { Dialog } from '../parts/dialog.tsx'
import { Empty, Loading, Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { Ago } from '../parts/time.tsx'
import { CheckDialog } from './check-dialog.tsx'
import { grantsText } from './grants.ts'
import { NewKeyDialog } from './new-key-dialog.tsx'

const PAGE_ROWS = 500

export function AccessScreen() {
  const access = useAnswer<Access>('v1/access')
  const keys = useAnswer<KeyList>(`v1/keys?limit=${PAGE_ROWS}`)
  const [isMaking, setMaking] = useState(false)
  const [isChecking, setChecking] = useState(false)
  const [made, setMade] = useState<NewKey | null>(null)
  const [revoked, setRevoked] = useState<Key | null>(null)
  const columns: readonly Column<Key>[] = [
    { title: 'Name', kind: 'name', cell: ({ name }) => name },
    { title: 'Key ID', kind: 'code', cell: ({ id }) => id },
    { title: 'Permissions', kind: 'rest', cell: ({ grants }) => grantsText(grants) },
    { title: 'Expires', cell: ({ expiresAt }) => (expiresAt === null ? 'never' : endText(expiresAt)) },
    { title: 'Created', cell: ({ createdAt }) => <Ago at={createdAt} /> },
    {
      title: <span class="unseen">Revoke</span>,
      cell: (key) => (
        <button type="button" class="link" onClick={() => setRevoked(key)}>
          Revoke…
        </button>
      ),
    },
  ]
  return (
    <section class="screen">
      <header class="head">
        <h1>Access</h1>
        <button type="button" onClick={() => setChecking(true)}>
          Check permission…
        </button>
        <button type="button" class="primary" onClick={() => setMaking(true)}>
          New API key
        </button>
      </header>
      <Refusal error={access.problem ?? keys.problem} onRetry={keys.reload} />
      {access.answer !== null && <Mode access={access.answer} />}
      {keys.answer === null && keys.problem === null && <Loading />}
      {keys.answer?.keys.length === 0 && (
        <Empty title="No API keys yet">
          <p>An API key identifies a client and grants it permissions, such as reading or writing specific topics.</p>
        </Empty>
      )}
      {keys.answer !== null && keys.answer.keys.length > 0 && (
        <Table
          label="API keys"
          columns={columns}
          rows={keys.answer.keys}
          keyOf={({ id }) => id}
          fills
          foot={keys.answer.after !== null && <p class="foot">Showing the first {PAGE_ROWS} keys.</p>}
        />
      )}
      {isChecking && <CheckDialog keys={keys.answer?.keys ?? []} onClose={() => setChecking(false)} />}
      {isMaking && (
        <NewKeyDialog
          onClose={() => setMaking(false)}
          onMade={(key) => {
            setMaking(false)
            setMade(key)
            keys.reload()
          }}
        />
      )}
      {made !== null && (
        <Dialog title={`API key for ${made.name}`} onClose={() => setMade(null)}>
          <p>Copy this key now. The broker stores only its hash, so it cannot be shown again.</p>
          <CodeLine text={made.key} label="API key" />
        </Dialog>
      )}
      {revoked !== null && (
        <RevokeDialog
          revoked={revoked}
          onClose={() => setRevoked(null)}
          onDone={() => {
            setRevoked(null)
            keys.reload()
          }}
        />
      )}
    </section>
  )
}

function Mode({ access: { mode, anonymous } }: { access: Access }) {
  if (mode === 'open') {
    return (
      <div class="stack">
        <p class="notice warn">
          Authentication is off: anyone who can connect to this broker has full access. To enable it, create an API key
          with the Admin role, then run this command with that key in place of KEY:
        </p>
        <CodeLine
          text={`curl -X PUT -H 'authorization: Bearer KEY' --json '{"mode":"required"}' ${absolute('v1/access')}`}
          label="Enable authentication with curl"
        />
      </div>
    )
  }
  return (
    <p>
      Authentication is on.{' '}
      {anonymous.grants.length === 0 ? (
        'Requests require an API key.'
      ) : (
        <>Permissions without an API key: {grantsText(anonymous.grants)}.</>
      )}
    </p>
  )
}

function endText(at: number): string {
  return new Date(at).toISOString().slice(0, 10)
}

function RevokeDialog({ revoked, onClose, onDone }: { revoked: Key; onClose: () => void; onDone: () => void }) {
  const at = path`v1/keys/${revoked.id}`
  return (
    <Confirm
      title={`Revoke key ${revoked.name}`}
      name={revoked.name}
      button="Revoke key"
      curl={curlOf(at, { method: 'DELETE' })}
      act={async () => {
        await send('DELETE', at)
        onDone()
      }}
      onClose={onClose}
    >
      <p>The broker will reject requests that use this key and close the connections that were opened with it.</p>
    </Confirm>
  )
}
