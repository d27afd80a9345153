// Asks before something that cannot be taken back. It says what will happen in numbers, shows the request, and wants the name typed: a
// habit of clicking "yes" deletes nothing.

import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import { useAction } from './action.ts'
import { CodeLine } from './code-line.tsx'
import { Dialog } from './dialog.tsx'
import { Refusal } from './notice.tsx'

interface ConfirmProps {
  readonly title: string
  /** To be typed. */
  readonly name: string
  readonly button: string
  readonly curl: string
  readonly act: () => Promise<void>
  readonly onClose: () => void
  readonly children: ComponentChildren
}

export function Confirm({ title, name, button, curl, act, onClose, children }: ConfirmProps) {
  const [typed, setTyped] = useState('')
  const { isBusy, error, run } = useAction(act)
  return (
    <Dialog title={title} onClose={onClose}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault()
          run()
        }}
      >
        {children}
        <label>
          <span>
            Type <code>{name}</code> to confirm
          </span>
          <input
            autocomplete="off"
            spellcheck={false}
            value={typed}
            onInput={({ currentTarget }) => setTyped(currentTarget.value)}
          />
        </label>
        <Refusal error={error} />
        <button class="danger" disabled={typed !== name || isBusy}>
          {button}
        </button>
      </form>
      <CodeLine text={curl} label="Equivalent curl command" />
    </Dialog>
  )
}
