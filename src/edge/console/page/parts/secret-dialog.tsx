// Dialogs for credentials that the broker returns only once: one displays a new credential, and one rotates it.

import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import type { Effect } from '../../../../../openapi/client/types.gen.ts'
import { buildJsonCurlCommand } from '../api/curl.ts'
import { sendJson } from '../api/request.ts'
import { CodeSnippet } from './code-line.tsx'
import { Dialog } from './dialog.tsx'
import { EffectList } from './effects.tsx'
import { FormDialog } from './form-dialog.tsx'
import { FormField } from './form-field.tsx'

interface SecretDialogProps {
  readonly title: string
  readonly secret: string
  /** The effects of the change that created the credential. */
  readonly effects?: readonly Effect[]
  readonly onClose: () => void
  /** Explains how to use the credential. */
  readonly children: ComponentChildren
}

export function SecretDialog({ title, secret, effects = [], onClose, children }: SecretDialogProps) {
  return (
    <Dialog title={`New ${title}`} onClose={onClose}>
      <p class="notice warn">Copy the {title} now. It is shown only once.</p>
      <CodeSnippet text={secret} label={`The ${title}`} />
      <p>{children}</p>
      <EffectList effects={effects} />
      <button type="button" class="primary" onClick={onClose}>
        Done
      </button>
    </Dialog>
  )
}

const OVERLAP_CHOICES = { '0': 'Immediately', '3600000': 'In 1 hour', '86400000': 'In 24 hours' }

interface RotateDialogProps<Result> {
  readonly title: string
  readonly path: string
  /** The name of the request field that specifies how long the previous credential stays valid. */
  readonly overlapField: string
  readonly hint: string
  readonly onRotated: (result: Result) => void
  readonly onClose: () => void
}

export function RotateSecretDialog<Result>({
  title,
  path,
  overlapField,
  hint,
  onRotated,
  onClose,
}: RotateDialogProps<Result>) {
  const [overlapMs, setOverlapMs] = useState('86400000')
  const body = { [overlapField]: Number(overlapMs) }
  return (
    <FormDialog
      title={`Rotate the ${title}`}
      button="Rotate"
      curl={buildJsonCurlCommand('POST', path, body)}
      onSubmit={async () => onRotated(await sendJson<Result>('POST', path, body))}
      onClose={onClose}
    >
      <FormField
        label={`The previous ${title} expires`}
        hint={hint}
        choices={OVERLAP_CHOICES}
        value={overlapMs}
        onChange={setOverlapMs}
      />
    </FormDialog>
  )
}
