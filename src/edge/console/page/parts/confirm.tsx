// A confirmation dialog for irreversible actions. It shows the impact and the equivalent request, and requires the user
// to type the name, so that a habitual click cannot delete anything.

import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import { FormDialog } from './form-dialog.tsx'

interface ConfirmDialogProps {
  readonly title: string
  /** The text that the user must type to confirm. */
  readonly name: string
  readonly button: string
  readonly curl: string
  readonly act: () => Promise<void>
  readonly onClose: () => void
  readonly children: ComponentChildren
}

export function ConfirmDialog({ title, name, button, curl, act, onClose, children }: ConfirmDialogProps) {
  const [typed, setTyped] = useState('')
  return (
    <FormDialog
      title={title}
      button={button}
      isDestructive
      canSubmit={typed === name}
      curl={curl}
      onSubmit={act}
      onClose={onClose}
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
    </FormDialog>
  )
}
