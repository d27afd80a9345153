// Tests how long a key request waits for a leader on another broker.

import { expect, test } from 'bun:test'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import { forwardKeyRequest } from '../../../../src/core/services/keys/key-forwarder.ts'
import { Cancellation } from '../../../../src/core/services/keys/key-request-context.ts'
import { SimClock } from '../../../sim/clock.ts'

test.each([
  ['read', 0, Infinity, null, 5],
  ['long poll', 0, Infinity, null, 35],
  ['read', 20, 15, 'absent', 15],
  ['read', 1, 15, 'absent', 15],
  ['read', Infinity, Infinity, 'busy', 65],
  ['read from a starting leader', Infinity, Infinity, null, 5],
  ['write', Infinity, Infinity, null, 5],
])(
  'a %s behind a backlog of %p s, with a response after %p s, gets %p after %d s',
  (kind, backlogS, responseS, ...end) => {
    const clock = new SimClock()
    const startMs = clock.monotonic()
    const elapsedS = () => (clock.monotonic() - startMs) / 1_000
    const peers = {
      isBacklogged: (_, sinceMs) => sinceMs - startMs < 1_000 * backlogS,
      hasResponded: () => !kind.includes('starting') || elapsedS() > 1,
      registerRequest(_, listener) {
        const response = { kind: 'key-result', result: { kind: 'absent' } }
        if (responseS < Infinity) clock.after(1_000 * responseS, () => listener.onResponse(response, new Uint8Array(0)))
      },
      send() {},
      sendLowPriority() {},
      forget() {},
    }
    const context = { peers, locator: { addListener() {}, removeListener() {} }, timers: new Timers(clock) }
    const request = {
      timeoutMs: 5_000,
      operation:
        kind === 'long poll' ? { kind: 'read', wait: { ms: 30_000 } } : { kind: kind.split(' ')[0], wait: null },
    }
    const result = clock.run(forwardKeyRequest(context, 1, request, [], new Cancellation()))
    expect([result?.kind ?? null, Math.round(elapsedS())]).toEqual(end)
  },
)
