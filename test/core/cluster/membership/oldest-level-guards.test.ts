// Tests when a cluster below the oldest feature level is raised, and when a starting broker gives up or waits.

import { expect, test } from 'bun:test'
import { OldestLevelRaiser } from '../../../../src/core/cluster/membership/oldest-level.ts'
import { OLDEST_FEATURE_LEVEL as OLDEST } from '../../../../src/core/cluster/metadata/index.ts'

const NOT_YET = { kind: 'refused', why: 'busy' }
const LOOK = { kind: 'look' }
const heartbeat = (nodeId, featureLevel) => ({ kind: 'broker-heartbeat', nodeId, featureLevel })
const registration = (nodeId, featureLevel) => ({ kind: 'register-broker', nodeId, featureLevel })

/** A cluster one level too low, with the registered brokers 1 to 3. */
class Cluster {
  readonly image = { featureLevel: OLDEST - 1, broker: (nodeId) => (nodeId <= 3 ? {} : null) }
  isImageOfCurrentTerm = true
  /** Replaces the controller's successful raise. */
  failure = null
  conflict = null
  readonly raises = []
  readonly warnings = []
  readonly raiser = new OldestLevelRaiser({
    nodeId: 3,
    metadata: this,
    findStartRefusal: () => this.conflict,
    levels: { decide: async (command) => this.#raise(command, { kind: 'decided' }) },
    submit: async (command) => this.#raise(command, { kind: 'level-raised' }),
    events: { warn: (event, { brokers }) => this.warnings.push(`${event} ${brokers}`) },
  })

  decide(command, ...connected) {
    return this.raiser.raiseAsController(command, new Set(connected))
  }

  #raise(command, success) {
    this.raises.push(command)
    if (this.failure === null) this.image.featureLevel = command.level
    return this.failure ?? success
  }
}

test('a controller raises the level once every connected broker has reported support for it', async () => {
  const cluster = new Cluster()
  for (const command of [LOOK, heartbeat(2, OLDEST)]) expect(await cluster.decide(command, 2, 3)).toEqual(NOT_YET)
  expect([cluster.raises, cluster.raiser.startupRefusal]).toEqual([[], null])
  expect(await cluster.decide(registration(3, OLDEST), 2, 3)).toBeNull()
  expect(cluster.raises).toEqual([{ kind: 'upgrade-cluster', level: OLDEST, isDryRun: false }])
})

test('neither a stopped broker nor one that has never registered blocks the raise, or the start after it', async () => {
  const cluster = new Cluster()
  expect(await cluster.decide(registration(4, OLDEST - 1), 4)).toBeNull()
  expect([cluster.image.featureLevel, cluster.raiser.startupRefusal]).toEqual([OLDEST, null])
})

test.each([OLDEST - 1, undefined])(
  'a controller that hears of level %p raises nothing, and names the broker',
  async (level) => {
    const cluster = new Cluster()
    expect(await cluster.decide(heartbeat(2, level), 2)).toEqual(NOT_YET)
    expect([cluster.raises, cluster.raiser.startupRefusal]).toEqual([[], expect.stringMatching(/^broker 2 runs/)])
  },
)

test('a controller concludes nothing from an image that may be outdated', async () => {
  const cluster = Object.assign(new Cluster(), { isImageOfCurrentTerm: false })
  expect(await cluster.decide(registration(2, OLDEST - 1))).toEqual(NOT_YET)
  expect([cluster.raises, cluster.raiser.startupRefusal]).toEqual([[], null])
})

test.each([
  [
    { kind: 'refused', why: 'no-space' },
    { kind: 'refused', why: 'no-space' },
  ],
  [{ kind: 'unknown-outcome' }, NOT_YET],
])('a controller whose raise ends with %j refuses the command with %j', async (failure, refusal) => {
  expect(await Object.assign(new Cluster(), { failure }).decide(LOOK)).toEqual(refusal)
})

test('a member asks for the raise only while the cluster is too low', async () => {
  const { raiser, raises, warnings } = new Cluster()
  expect([await raiser.raiseAsMember(), await raiser.raiseAsMember(), raises.length, warnings]).toEqual([
    true,
    true,
    1,
    [],
  ])
})

test('a member waits for the brokers that have not reported, and logs each new set of them once', async () => {
  const cluster = new Cluster()
  for (const silent of [[2, 3], [2, 3], [3], null]) {
    const unable = silent?.map((nodeId) => ({ nodeId, level: null }))
    cluster.failure = unable ? { kind: 'level-refused', unable } : { kind: 'no-controller' }
    expect([await cluster.raiser.raiseAsMember(), cluster.raiser.startupRefusal]).toEqual([false, null])
  }
  expect(cluster.warnings).toEqual(['waiting-for-brokers 2,3', 'waiting-for-brokers 3'])
})

test('a broker whose settings will be refused neither decides nor asks for the raise', async () => {
  const [controller, member] = [0, 1].map(() => Object.assign(new Cluster(), { conflict: 'a conflict' }))
  expect([await controller.decide(LOOK), await member.raiser.raiseAsMember()]).toEqual([NOT_YET, false])
  for (const { raises, raiser } of [controller, member])
    expect([raises, raiser.startupRefusal]).toEqual([[], 'a conflict'])
})

test('a member gives up if the controller reports a broker that is too old', async () => {
  const cluster = new Cluster()
  cluster.failure = { kind: 'level-refused', unable: [{ nodeId: 1, level: OLDEST - 1 }] }
  expect(await cluster.raiser.raiseAsMember()).toBe(false)
  expect([cluster.warnings, cluster.raiser.startupRefusal]).toEqual([
    [],
    expect.stringMatching(/^broker 1 runs.*cluster forget 3/),
  ])
})
