// How it stands with records that are followed as they come.

import { useEffect } from 'preact/hooks'
import { wordsOf } from '../api/ask.ts'
import { count, counted } from '../parts/format.ts'
import type { Reset } from '../api/live.ts'
import type { Tail } from './tail.ts'

/** `isReading`: a record is open, so that the rows have to stand still. */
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
        {state.kind === 'live' && (state.over === 'WebSocket' ? 'Live' : 'Live, over EventSource')}
        {state.kind === 'connecting' && 'Connecting…'}
        {state.kind === 'waiting' && 'The connection is gone, trying again…'}
        {state.kind === 'ended' && 'Ended'}
      </span>
      {held > 0 && (
        <button type="button" class="newer" onClick={goOn}>
          Paused, {count(held)} new: show
        </button>
      )}
      {'problem' in state && state.problem !== null && <span class="bad">{wordsOf(state.problem)}</span>}
      {state.kind === 'ended' && (
        <button type="button" onClick={() => tail.again()}>
          Try again
        </button>
      )}
      {reset !== null && <span class="warn">{gapOf(reset)}</span>}
    </div>
  )
}

/** No status: at thousands of records a second a screen reader would say nothing else. */
export function LeftOut({ tail }: { tail: Tail }) {
  const leftOut = tail.leftOutCount.value
  if (leftOut === 0) return null
  return (
    <p class="hint">
      Only the newest {count(tail.rows.value.length)} are listed. Left out before them: {count(leftOut)}.
    </p>
  )
}

function gapOf({ partition, from, to, reason }: Reset): string {
  const where = partition === null ? 'The topic' : `Partition ${partition}`
  if (from === null || to === null) return `${where} began anew (${reason})`
  return `${where}: ${counted(Math.abs(to - from), 'record')} passed over, on at ${to} (${reason})`
}
