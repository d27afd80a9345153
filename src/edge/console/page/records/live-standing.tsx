// Shows the connection status of a live tail.

import { useEffect } from 'preact/hooks'
import { wordsOf } from '../api/ask.ts'
import { count, counted } from '../parts/format.ts'
import type { Reset } from '../api/live.ts'
import type { Tail } from './tail.ts'

/** The status line of a live tail. `isReading` is true while a record is open, which pauses the list. */
export function LiveStanding({ tail, isReading }: { tail: Tail; isReading: boolean }) {
  const state = tail.state.value
  const held = tail.heldCount.value
  const reset = tail.reset.value
  useEffect(() => {
    if (isReading) tail.hold()
  }, [tail, isReading])
  const goOn = (): void => {
    document.querySelector('.records .scroller')?.scrollTo({ top: 0 })
    tail.release()
  }
  return (
    <div class="live" role="status">
      <span class={`state ${state.kind}`}>
        {state.kind === 'live' && (state.over === 'WebSocket' ? 'Live' : 'Live (EventSource)')}
        {state.kind === 'connecting' && 'Connecting…'}
        {state.kind === 'waiting' && 'Connection lost. Reconnecting…'}
        {state.kind === 'ended' && 'Disconnected'}
      </span>
      {held > 0 && (
        <button type="button" class="newer" onClick={goOn}>
          Paused. Show {counted(held, 'new record')}
        </button>
      )}
      {'problem' in state && state.problem !== null && <span class="bad">{wordsOf(state.problem)}</span>}
      {state.kind === 'ended' && (
        <button type="button" onClick={() => tail.again()}>
          Reconnect
        </button>
      )}
      {reset !== null && <span class="warn">{gapOf(reset)}</span>}
    </div>
  )
}

/**
 * Shows how many older records were dropped. It has no `status` role, because a screen reader would announce it
 * constantly on a busy topic.
 */
export function LeftOut({ tail }: { tail: Tail }) {
  const leftOut = tail.leftOutCount.value
  if (leftOut === 0) return null
  return (
    <p class="hint">
      Showing the newest {counted(tail.rows.value.length, 'record')} ({count(leftOut)} older not shown).
    </p>
  )
}

function gapOf({ partition, from, to, reason }: Reset): string {
  const where = partition === null ? 'the topic' : `partition ${partition}`
  if (from === null || to === null) return `The read position in ${where} was reset (${reason})`
  return `The read position in ${where} jumped from offset ${from} to ${to} (${reason})`
}
