import { expect, test } from 'bun:test'
import { shutDown } from '../../../src/edge/node/shutdown.ts'
import { SimClock } from '../../sim/clock.ts'

const NEVER = 60_000
const PROXIES = { trustedProxies: ['proxy'] }

/** Runs a shutdown. Each entry of `endMs` is the time at which that kind of work ends. */
function run({ isStandalone = false, endMs = {}, ...settings } = {}) {
  const clock = new SimClock()
  const steps: Record<string, number> = {}
  const log: object[] = []
  const countOf = (work: string) => Number(clock.monotonic() < (endMs[work] ?? 0))
  const exactMs: Record<string, number> = {}
  const step = (name: string) => () => {
    exactMs[name] = clock.monotonic()
    steps[name] ??= Math.round(clock.monotonic() / 50) * 50
    return countOf(name) ? new Promise((resolve) => clock.wakeAt(endMs[name], resolve)) : Promise.resolve()
  }
  const counting = (field: string, work: string, rest = {}) =>
    Object.defineProperty(rest, field, { get: () => countOf(work) })
  const stops = {
    announce: step('finished'),
    get lacksSuccessors() {
      return clock.monotonic() >= (endMs.successors ?? Infinity)
    },
    get isNeeded() {
      return this.lacksSuccessors
    },
    get lacksQuorum() {
      return clock.monotonic() >= (endMs.quorum ?? Infinity)
    },
  }
  const forwarder = {
    get isIdle() {
      return countOf('results') === 0
    },
  }
  const note = (event: string, fields: object) => log.push({ event, ...fields })
  const parts = {
    settings: { drainMs: 10_000, stopNoticeMs: 'auto', trustedProxies: [], ...settings },
    broker: {
      isStandalone,
      member: { stops },
      attempts: { flush: step('attempts') },
      queues: {
        push: counting('finishingCount', 'push', { beginDrain: step('no pushes') }),
        provisionalAcks: { close: step('acknowledgements') },
        forwarder,
      },
      announceStop: step('unready'),
      transferLeaderships: step('handover'),
      beginDrain: step('drain'),
      close: step('close'),
    },
    router: counting('openCount', 'calls', counting('servedCount', 'served')),
    app: counting('openCount', 'handlers', {
      beginDrain: step('no polls'),
      endDrain: step('no bodies'),
      answerOpenRequests: step('answer'),
    }),
    listeners: counting('pendingCount', 'http', { stop: step('connections'), close: step('exit') }),
    subscriptions: counting('connectionCount', 'sockets', {
      get streamCount() {
        return countOf('streams')
      },
      drain: step('no jobs'),
      dismissClients: step('no sockets'),
    }),
    kafka: counting('connectionCount', 'kafka', { beginDrain: step('no Kafka requests'), close: step('no Kafka') }),
    link: { requests: counting('activeCount', 'forwarded'), transport: { close: step('no links') } },
    connections: { drain: step('no silent connections') },
    clock,
    events: { info: note, warn: note },
  }
  clock.run(shutDown(parts as never))
  return { steps, exactMs, log }
}

test.each([0, 10_000])(
  'an idle broker with a drain of %d ms takes every step in order, and waits for nothing',
  (drainMs) => {
    const { steps, log } = run({ drainMs })
    expect(Object.keys(steps).join(', ')).toBe(
      'unready, handover, drain, no pushes, no silent connections, no Kafka requests, no jobs, no polls, connections, ' +
        'acknowledgements, attempts, finished, no bodies, no sockets, close, answer, no links, no Kafka, exit',
    )
    expect([steps.exit, log]).toEqual([0, []])
  },
)

test.each(['http', 'forwarded', 'kafka', 'push', 'sockets', 'calls', 'served', 'results'])(
  'the drain waits for %s, but not once the quorum is lost',
  (work) => {
    expect(run({ endMs: { [work]: 6_000 } }).steps.close).toBe(6_000)
    expect(run({ endMs: { [work]: 6_000, quorum: 2_000 } }).steps.finished).toBe(2_000)
  },
)

test.each([
  ['local and forwarded requests add up', { endMs: { http: 500, forwarded: 500 } }, { close: 500 }],
  ['sent and served calls add up', { endMs: { calls: 500, served: 500 } }, { close: 500 }],
  ['an event stream is no settlement', { endMs: { sockets: NEVER, streams: NEVER } }, { finished: 0 }],
  ['proxies get four seconds to notice', PROXIES, { handover: 4_000 }],
  ['proxies get only a part of a short drain time', { ...PROXIES, drainMs: 1_000 }, { handover: 800 }],
  ['that notice counts towards the drain time', { ...PROXIES, endMs: { push: NEVER } }, { close: 10_000 }],
  [
    'a stated notice is added to the drain time',
    { stopNoticeMs: 12_000, endMs: { push: NEVER } },
    { handover: 12_000, close: 22_000 },
  ],
  [
    'a notice of 0 also applies behind proxies',
    { ...PROXIES, stopNoticeMs: 0, endMs: { push: NEVER } },
    { handover: 0, close: 10_000 },
  ],
  [
    'pushes do not delay the drain of a standalone broker',
    { isStandalone: true, endMs: { push: 900 } },
    { drain: 0, close: 900 },
  ],
  ['the handover needs no drain time', { drainMs: 0, endMs: { handover: 4_000 } }, { drain: 4_000 }],
  ['the handover is not awaited without successors', { endMs: { handover: 4_000, successors: 100 } }, { drain: 100 }],
  ['the last settlements need no drain time', { drainMs: 0, endMs: { calls: 1_500 } }, { close: 1_500 }],
  ['the history of attempts needs no drain time', { drainMs: 0, endMs: { attempts: 500 } }, { finished: 500 }],
  ['settlements end two seconds after the deadline', { endMs: { results: NEVER } }, { close: 12_000 }],
  [
    'a request gets a moment to finish, and one to fail',
    { drainMs: 0, endMs: { http: NEVER, handlers: NEVER } },
    { finished: 250, answer: 500 },
  ],
  [
    'the last requests and sockets add up',
    { endMs: { quorum: 0, handlers: NEVER, sockets: NEVER } },
    { finished: 0, 'no sockets': 250 },
  ],
  ['a broker stays for others that stop', { endMs: { successors: 0, quorum: 7_000 } }, { finished: 0, close: 7_000 }],
  ['it stays no longer than its own settlements could take', { endMs: { successors: 0 } }, { close: 12_000 }],
  ['a slow reader has until the deadline', { endMs: { quorum: 0, connections: NEVER } }, { close: 0, exit: 10_000 }],
  ['the last responses are sent without a drain time', { drainMs: 0, endMs: { connections: NEVER } }, { exit: 250 }],
  [
    'Kafka clients get a second of the drain time to reach the new leaders',
    { endMs: { kafka: NEVER } },
    { drain: 1_000, close: 10_000 },
  ],
  [
    'Kafka clients get half of what is left of a short drain time',
    { ...PROXIES, drainMs: 1_000, endMs: { kafka: NEVER } },
    { drain: 900 },
  ],
  ['Kafka clients do not delay a standalone broker', { isStandalone: true, endMs: { kafka: NEVER } }, { drain: 0 }],
  [
    'Kafka clients get no notice without successors',
    { endMs: { kafka: NEVER, successors: 0 } },
    { drain: 0, finished: 10_000 },
  ],
])('in a shutdown, %s', (_, changes, steps) => {
  expect(run(changes).steps).toMatchObject(steps)
})

test('a shutdown logs what it waits for, how to skip the wait, and what it gives up', () => {
  expect(run({ endMs: { push: NEVER, sockets: 3_000 } }).log).toEqual([
    {
      event: 'stop-waiting',
      waitsFor: 'push queues (1), WebSockets (1)',
      leftMs: 9_000,
      hint: expect.stringContaining('second Ctrl-C'),
    },
    { event: 'drain-ended', unfinished: 'push queues (1)', why: '--drain-ms has passed' },
  ])
  expect(run({ endMs: { push: NEVER, quorum: 0 } }).log).toMatchObject([{ why: 'too few brokers are left to commit' }])
})

test('the links stay open until the last responses to other brokers have left', () => {
  const { exactMs } = run()
  expect(exactMs['no links']).toBeGreaterThan(exactMs.answer)
})
