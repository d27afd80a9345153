// A confirmation dialog for irreversible actions. It shows the impact and the equivalent request, and requires the user
// to type the name, so that a habitual click cannot delete anything.

import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import { useAction } from './action.ts'
import { CodeLine } from './code-line.tsx'
import { Dialog } from './dialog.tsx'
import { Refusal } from './notice.tsx'

interface ConfirmProps {
  readonly title: string
  /** The text that the user must type to confirm. */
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
