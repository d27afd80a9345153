import { expect, test } from 'bun:test'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import {
  BrokerRegistration,
  type BrokerRegistrationDeps,
} from '../../../../src/core/cluster/membership/registration.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimRandom } from '../../../sim/random.ts'

const UNFENCED_REPLY = { kind: 'heard', isFenced: false } as const

/**
 * Starts a registration. `answer` supplies the reply to each heartbeat, and `sent` records the `isStopping` flag of
 * each.
 */
function startRegistration(
  clock: SimClock,
  answer: () => Promise<unknown>,
): { registration: BrokerRegistration; sent: boolean[] } {
  const sent: boolean[] = []
  const registration = new BrokerRegistration({
    nodeId: 1,
    directoryId: 'one',
    site: { address: 'http://1', rack: null },
    sessionTimeoutMs: 30_000,
    uncleanFlush: null,
    metadata: { stops: { lacksQuorum: false }, image: { broker: () => null } },
    forwarding: {
      submit: ({ isStopping }: { isStopping: boolean }) => {
        sent.push(isStopping)
        return answer()
      },
    },
    quorum: { grow: () => {} },
    levels: { maybeAutoUpgrade: () => {} },
    impairment: () => null,
    damaged: () => [],
    timers: new Timers(clock),
    random: new SimRandom(1, 'registration'),
  } as unknown as BrokerRegistrationDeps)
  registration.start()
  return { registration, sent }
}

test('a session timeout of 30 s gives a lease of 20 s', () => {
  const leaseMs = 20_000
  const clock = new SimClock()
  const replies = [Promise.resolve(UNFENCED_REPLY)]
  const { registration } = startRegistration(clock, () => replies.pop() ?? new Promise(() => {}))
  clock.run(Promise.resolve())
  clock.pass(leaseMs - 1)
  expect(registration.hasLease).toBe(true)
  clock.pass(1)
  expect(registration.hasLease).toBe(false)
})

test('a stopping broker gives up its leadership lease immediately, even if the controller is unreachable', async () => {
  const clock = new SimClock()
  let isCutOff = false
  const { registration, sent } = startRegistration(clock, () =>
    isCutOff ? new Promise(() => {}) : Promise.resolve(UNFENCED_REPLY),
  )
  clock.run(Promise.resolve())
  clock.pass(1)
  expect(registration.hasLease).toBe(true)
  isCutOff = true
  const closed = registration.close()
  expect(registration.hasLease).toBe(false)
  clock.pass(1_000)
  await closed
  expect(sent.at(-1)).toBe(true)
})

test('a stopping broker sends its final heartbeat only after the in-flight heartbeat completes, and sends no heartbeat afterwards', async () => {
  const clock = new SimClock()
  const answers: ((reply: unknown) => void)[] = []
  const { registration, sent } = startRegistration(clock, () => new Promise((resolve) => answers.push(resolve)))
  const closed = registration.close()
  await Promise.resolve()
  expect(sent).toEqual([false])
  answers[0](UNFENCED_REPLY)
  for (let i = 0; i < 10; i++) await Promise.resolve()
  expect(sent).toEqual([false, true])
  // The next heartbeat would be due while the stopping heartbeat is in flight.
  clock.pass(499)
  expect(sent).toEqual([false, true])
  answers[1](UNFENCED_REPLY)
  await closed
})
