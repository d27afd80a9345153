// Tests how the controller detects dead brokers by probing their addresses.

import { expect, test } from 'bun:test'
import type { ClusterCommand } from '../../../../src/core/cluster/metadata/index.ts'
import { BrokerFailureDetector } from '../../../../src/core/cluster/membership/failure-detector.ts'
import { Timers } from '../../../../src/core/foundation/timers/timers.ts'
import { SimClock } from '../../../sim/clock.ts'
import { ClusterMachineRig } from '../metadata/cluster-bench.ts'

class FailureDetectorRig {
  readonly clock = new SimClock()
  readonly bench = new ClusterMachineRig({}, [null, null, null])
  readonly commands: ClusterCommand[] = []
  isController = true
  isImageOfCurrentTerm = true
  controller: number | null = 1
  readonly gone: number[] = []
  /** The result of each successive probe. True means that the connection is refused. */
  answers: boolean[] = []
  readonly asked: number[] = []
  readonly failures: BrokerFailureDetector

  constructor() {
    this.failures = new BrokerFailureDetector({
      nodeId: 1,
      peers: {
        refusesConnections: async (nodeId) => {
          this.asked.push(nodeId)
          return this.answers.shift() ?? false
        },
      },
      metadata: this,
      timers: new Timers(this.clock),
      events: { info: () => {}, warn: () => {}, error: () => {} },
    })
  }

  get image(): ClusterMachineRig['image'] {
    return this.bench.image
  }

  readonly stops = { hasAnnounced: () => false }

  onControllerExited(nodeId: number): void {
    this.gone.push(nodeId)
  }

  async decide(command: ClusterCommand): Promise<void> {
    this.commands.push(command)
  }

  look(nodeId: number): this {
    this.failures.checkBroker(nodeId)
    this.clock.pass(1_000)
    return this
  }
}

test('the controller fences a broker at its current broker epoch if the broker refuses two connection attempts', () => {
  const watch = new FailureDetectorRig()
  const { brokerEpoch } = watch.bench.image.broker(2)!
  watch.answers = [true, true]
  watch.look(2)
  expect(watch.commands).toEqual([{ kind: 'fence-broker', nodeId: 2, brokerEpoch, hasExited: true }])
  watch.bench.submit(watch.commands[0])
  expect(watch.bench.image.broker(2)!.isFenced).toBe(true)
  watch.look(2)
  expect(watch.asked).toEqual([2, 2])
})

test('the controller fences a broker that accepts one connection attempt and then refuses two', () => {
  const watch = new FailureDetectorRig()
  watch.answers = [false, true, true]
  expect(watch.look(2).commands).toMatchObject([{ kind: 'fence-broker', nodeId: 2 }])
})

test.each<[string, boolean[]]>([
  ['that accepts the first probe', [false]],
  ['that accepts the second probe, as after a restart', [true, false]],
])('does not fence a broker %s', (_, answers) => {
  const watch = new FailureDetectorRig()
  watch.answers = answers
  expect(watch.look(2).commands).toEqual([])
})

test('only the controller sends liveness probes, and never to itself', () => {
  const follower = new FailureDetectorRig()
  follower.isController = false
  follower.answers = [true, true]
  expect(follower.look(2).asked).toEqual([])
  const itself = new FailureDetectorRig()
  expect(itself.look(1).asked).toEqual([])
})

test('does not fence a broker if the controller loses leadership between the two probes', () => {
  const watch = new FailureDetectorRig()
  watch.answers = [true, true]
  watch.failures.checkBroker(2)
  watch.clock.pass(50)
  watch.isController = false
  watch.clock.pass(1_000)
  expect(watch.commands).toEqual([])
})

test('a Raft voter treats the controller as down after two refused connection attempts, but does not fence it', () => {
  const voter = new FailureDetectorRig()
  voter.isController = false
  voter.controller = 2
  voter.answers = [true, true]
  expect(voter.look(2).gone).toEqual([2])
  expect(voter.look(3).asked).toEqual([2, 2])
  voter.answers = [true, false]
  expect(voter.look(2).gone).toEqual([2])
  expect(voter.commands).toEqual([])
})

test('a new controller probes every other live broker', () => {
  const watch = new FailureDetectorRig()
  watch.failures.checkAllBrokers()
  watch.clock.pass(1_000)
  expect(new Set(watch.asked)).toEqual(new Set([2, 3]))
})

test('a new controller defers registrations until its image includes the entries of earlier terms', () => {
  const watch = new FailureDetectorRig()
  const unknownBroker = { nodeId: 4, incarnationId: 'restarted' }
  watch.isImageOfCurrentTerm = false
  expect(watch.failures.defersRegistration(unknownBroker, new Set())).toBe(true)
  watch.isImageOfCurrentTerm = true
  expect(watch.failures.defersRegistration(unknownBroker, new Set())).toBe(false)
})
