// Prompts for an API key when the broker requires one. It also appears after a key is revoked, because the next request
// is rejected.

import { useState } from 'preact/hooks'
import { setApiKey } from '../api/key.ts'
import { Dialog } from '../parts/dialog.tsx'
import { DialogForm } from '../parts/form-dialog.tsx'

export function ApiKeyDialog({ why }: { why: string }) {
  const [text, setText] = useState('')
  return (
    <Dialog title="API key required">
      <DialogForm onSubmit={() => setApiKey(text.trim())}>
        <p role="status">{why}</p>
        <label>
          API key
          <input
            type="password"
            required
            autocomplete="off"
            spellcheck={false}
            placeholder="naru_…"
            value={text}
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
        </label>
        <p class="hint">The console does not save the key. You must enter it again after you reload the page.</p>
        <button class="primary">Sign in</button>
      </DialogForm>
    </Dialog>
  )
}
