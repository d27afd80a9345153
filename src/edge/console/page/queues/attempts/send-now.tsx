// The button that sends a test event or a stored record to the endpoint of a push queue, and shows the response.

import { useState } from 'preact/hooks'
import type { Attempt, Queue } from '../../../../../../openapi/client/types.gen.ts'
import { jsonRequest, sendWrite } from '../../api/request.ts'
import { useAsyncAction, ActionButton } from '../../parts/action.tsx'
import { Dialog } from '../../parts/dialog.tsx'
import { ErrorNotice } from '../../parts/notice.tsx'
import { mayChangePush, queuePath } from '../queue-paths.ts'
import { AttemptDetails } from './attempt-timeline.tsx'

interface SendNowProps {
  readonly queue: Queue
  /** The record to send again. If omitted, the button sends a test event. */
  readonly record?: { readonly partition: number; readonly offset: number }
  readonly onSent: () => void
}

export function SendNowButton({ queue, record, onSent }: SendNowProps) {
  const [attempt, setAttempt] = useState<Attempt | null>(null)
  const [unconfirmed] = useState(() => new Map<string, string>())
  const send = useAsyncAction(async () => {
    const to = `${queuePath(queue)}/push/${record === undefined ? 'test' : 'resend'}`
    setAttempt(await sendWrite<Attempt>(to, jsonRequest('POST', record), unconfirmed))
    onSent()
  })
  if (queue.push === undefined || !mayChangePush(queue)) return null
  return (
    <>
      <ActionButton action={send}>
        {send.isBusy ? 'Sending…' : record === undefined ? 'Send a test event' : 'Send this record again'}
      </ActionButton>
      <ErrorNotice error={send.error} />
      {attempt !== null && <AttemptDialog attempt={attempt} onClose={() => setAttempt(null)} />}
    </>
  )
}

export function AttemptDialog({ attempt, onClose }: { attempt: Attempt; onClose: () => void }) {
  return (
    <Dialog
      title={attempt.outcome === 'delivered' ? 'The endpoint accepted the request' : 'The request failed'}
      onClose={onClose}
    >
      <AttemptDetails attempt={attempt} isOpen />
      {attempt.push?.trigger === 'resend' && (
        <p class="hint">Sending a record again does not change the state of its job.</p>
      )}
    </Dialog>
  )
}
