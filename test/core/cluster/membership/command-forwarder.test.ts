// Tests command forwarding between stub brokers: which commands are retried and which reply the caller receives.

import { describe, expect, mock, test } from 'bun:test'
import { concatBytes } from '../../../../src/core/foundation/base/index.ts'
import { type ClusterCommand, NEWEST_FEATURE_LEVEL } from '../../../../src/core/cluster/metadata/index.ts'
import { CommandForwarder } from '../../../../src/core/cluster/membership/command-forwarder.ts'
import type { ControllerCommandResult } from '../../../../src/core/cluster/membership/metadata.ts'
import { Timers } from '../../../../src/core/foundation/timers/timers.ts'
import {
  type PeerListener,
  InvalidPeerMessageError,
  type PeerNetwork,
} from '../../../../src/core/foundation/ports/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimRandom } from '../../../sim/random.ts'

const CREATE_TOPIC_COMMAND = { kind: 'create-topic', name: 't' } as const
const UNKNOWN_TOPIC_DECISION: ControllerCommandResult = {
  kind: 'decided',
  reply: { kind: 'unknown-topic', name: 't' },
  end: 7,
}

/** Stub brokers with ids from 1. Each returns its scripted decisions in order and then repeats the last one. */
class StubCluster {
  readonly clock = new SimClock()
  readonly nodes: StubBroker[]
  /** If true, messages in flight are dropped. */
  isCut = false

  constructor(count: number) {
    this.nodes = Array.from({ length: count }, (_, i) => new StubBroker(this, i + 1))
  }

  node(nodeId: number): StubBroker {
    return this.nodes[nodeId - 1]
  }

  elect(nodeId: number | null): void {
    for (const node of this.nodes) node.elected(nodeId)
  }
}

class StubBroker implements PeerNetwork {
  readonly forwarding: CommandForwarder
  readonly decided: ClusterCommand['kind'][] = []
  script: (ControllerCommandResult | Promise<ControllerCommandResult>)[] = [UNKNOWN_TOPIC_DECISION]
  readonly image = { featureLevel: NEWEST_FEATURE_LEVEL } as never
  controller: number | null = null
  reachedUpTo = 0
  /** The offset that the metadata image has reached, which may be ahead of the changes applied to replicas. */
  heldUpTo = 0
  listener!: PeerListener
  readonly #brokers: StubCluster
  readonly #nodeId: number
  readonly stops = { mayAwaitLeader: () => true } as never
  #onController: (nodeId: number) => void = () => {}

  constructor(brokers: StubCluster, nodeId: number) {
    this.#brokers = brokers
    this.#nodeId = nodeId
    this.forwarding = new CommandForwarder({
      admits: () => true,
      nodeId,
      peers: this,
      timers: new Timers(brokers.clock),
      random: new SimRandom(nodeId, 'forwarding'),
      metadata: this,
      levels: {
        decide: () => Promise.resolve({ kind: 'refused', why: 'not-controller' } as const),
        recordBrokerLevel: () => {},
      },
      quorum: { voters: [], decide: async () => ({ kind: 'refused', why: 'not-controller' }) },
      failures: { checkBroker: () => {}, defersRegistration: () => false },
    })
  }

  isCongested(): boolean {
    return false
  }

  msSinceBacklog(): number {
    return Infinity
  }

  async refusesConnections(): Promise<boolean> {
    return false
  }

  onController(told: (nodeId: number) => void): void {
    this.#onController = told
  }

  async decide(command: ClusterCommand): Promise<ControllerCommandResult> {
    this.decided.push(command.kind)
    return this.script.length > 1 ? this.script.shift()! : this.script[0]
  }

  includesRecordsBelow(end: number): boolean {
    return end <= this.heldUpTo
  }

  async reached(end: number): Promise<void> {
    this.reachedUpTo = end
  }

  elected(nodeId: number | null): void {
    this.controller = nodeId
    if (nodeId !== null) this.#onController(nodeId)
  }

  send(to: number, _lane: string, _subject: string, parts: readonly Uint8Array[]): boolean {
    const bytes = concatBytes(parts)
    const from = { nodeId: this.#nodeId, directoryId: 'd' }
    const { clock } = this.#brokers
    clock.after(1, () => {
      if (!this.#brokers.isCut) void this.#brokers.node(to).listener.onMessage(from, bytes)
    })
    return true
  }

  listen(_subject: string, listener: PeerListener): void {
    this.listener = listener
  }
}

describe('command forwarding', () => {
  test('forwards a command to the controller and replies once the local broker has applied the decision', () => {
    const brokers = new StubCluster(2)
    brokers.elect(2)
    const asked = brokers.node(1).forwarding.submit(CREATE_TOPIC_COMMAND)
    expect(brokers.clock.run(asked)).toEqual({ kind: 'unknown-topic', name: 't' })
    expect(brokers.nodes.map(({ decided }) => decided)).toEqual([[], ['create-topic']])
    expect(brokers.node(1).reachedUpTo).toBe(7)
  })

  test('a command for a broker id above 1,000,000 returns the refusal for an unknown broker without being forwarded', () => {
    const brokers = new StubCluster(2)
    brokers.elect(2)
    const { clock } = brokers
    const { forwarding } = brokers.node(1)
    const nodeId = 2_000_000
    const unknownBroker = { kind: 'operation-refused', why: 'unknown-broker', nodeIds: [nodeId], partitions: [] }
    Object.assign(brokers.node(1), { refusalOf: () => unknownBroker })
    const replies: unknown[] = [
      clock.run(forwarding.submit({ kind: 'remove-voter', nodeId })),
      clock.run(forwarding.submit({ kind: 'add-voter', nodeId })),
      clock.run(forwarding.submit({ kind: 'drain-broker', nodeId, drains: 'leaders' })),
      clock.run(forwarding.submit({ kind: 'forget-broker', nodeId, isLost: false, acceptDataLoss: false })),
    ]
    expect(replies).toEqual([
      { kind: 'voters-refused', nodeId, why: 'not-a-voter' },
      { kind: 'voters-refused', nodeId, why: 'unknown-broker' },
      unknownBroker,
      unknownBroker,
    ])
    expect(brokers.node(2).decided).toEqual([])
  })

  test('a command that exceeds the bounds of a message is never sent, even if the controller might accept it', () => {
    const brokers = new StubCluster(2)
    brokers.elect(2)
    const reportWithheld = mock()
    const { forwarding } = Object.assign(brokers.node(1), { refusalOf: () => null, reportWithheld })
    const reply = brokers.clock.run(forwarding.submit({ kind: 'drain-broker', nodeId: 2_000_000, drains: 'leaders' }))
    expect([reply, brokers.node(2).decided]).toEqual([{ kind: 'no-controller' }, []])
    expect(reportWithheld).toHaveBeenCalledTimes(1)
  })

  test('waits for a controller to be elected, and returns no-controller after 5 seconds', () => {
    const brokers = new StubCluster(2)
    brokers.clock.after(1_500, () => brokers.elect(2))
    expect(brokers.clock.run(brokers.node(1).forwarding.submit(CREATE_TOPIC_COMMAND))).toMatchObject({
      kind: 'unknown-topic',
    })
    brokers.elect(null)
    const from = brokers.clock.monotonic()
    expect(brokers.clock.run(brokers.node(1).forwarding.submit(CREATE_TOPIC_COMMAND))).toEqual({
      kind: 'no-controller',
    })
    expect(brokers.clock.monotonic() - from).toBeWithin(5_000, 5_100)
  })

  test('a broker retries a forwarded command if the receiver rejects it as busy or is not the controller', () => {
    const brokers = new StubCluster(2)
    brokers.elect(2)
    brokers.node(2).script = [
      { kind: 'refused', why: 'not-controller' },
      { kind: 'refused', why: 'busy' },
      UNKNOWN_TOPIC_DECISION,
    ]
    expect(brokers.clock.run(brokers.node(1).forwarding.submit(CREATE_TOPIC_COMMAND))).toMatchObject({
      kind: 'unknown-topic',
    })
    expect(brokers.node(2).decided).toHaveLength(3)
  })

  test('returns the response of a controller that resigns while the command is in flight', () => {
    const brokers = new StubCluster(2)
    brokers.elect(2)
    brokers.clock.after(1.5, () => brokers.elect(1))
    expect(brokers.clock.run(brokers.node(1).forwarding.submit(CREATE_TOPIC_COMMAND)).kind).toBe('unknown-topic')
  })

  test.each([
    [
      'the controller reports an unknown outcome',
      (brokers: StubCluster) => void (brokers.node(2).script = [{ kind: 'unknown-outcome' }]),
    ],
    ['the response is lost', (brokers: StubCluster) => brokers.clock.after(1.5, () => (brokers.isCut = true))],
    [
      'the controller changes and does not respond',
      (brokers: StubCluster) =>
        brokers.clock.after(1.5, () => {
          brokers.isCut = true
          brokers.elect(1)
        }),
    ],
    [
      'the channel to the controller breaks',
      (brokers: StubCluster) =>
        brokers.clock.after(1.5, () => brokers.node(1).listener.onDown!({ nodeId: 2, directoryId: 'd' })),
    ],
  ])('returns unknown-outcome without a retry when %s', (_, goWrong) => {
    const brokers = new StubCluster(2)
    brokers.elect(2)
    goWrong(brokers)
    expect(brokers.clock.run(brokers.node(1).forwarding.submit(CREATE_TOPIC_COMMAND))).toEqual({
      kind: 'unknown-outcome',
    })
    expect(brokers.node(2).decided).toEqual(['create-topic'])
    expect(brokers.node(1).decided).toEqual([])
  })

  test('closing resolves in-flight commands with unknown-outcome and rejects new ones', () => {
    const brokers = new StubCluster(2)
    brokers.elect(2)
    brokers.node(2).script = [new Promise(() => {})]
    const asked = brokers.node(1).forwarding.submit(CREATE_TOPIC_COMMAND)
    brokers.clock.pass(10)
    brokers.node(1).forwarding.close()
    expect(brokers.clock.run(asked)).toEqual({ kind: 'unknown-outcome' })
    expect(brokers.clock.run(brokers.node(1).forwarding.submit(CREATE_TOPIC_COMMAND))).toEqual({ kind: 'closing' })
  })

  test.each([CREATE_TOPIC_COMMAND, { kind: 'look' } as const])(
    'forwarding the command %p returns unknown-outcome if the local metadata does not catch up with the controller in time',
    (command) => {
      const brokers = new StubCluster(1)
      brokers.elect(1)
      brokers.node(1).reached = () => new Promise<void>(() => {})
      expect(brokers.clock.run(brokers.node(1).forwarding.submit(command as typeof CREATE_TOPIC_COMMAND))).toEqual({
        kind: 'unknown-outcome',
      })
    },
  )

  test('a forwarded command returns its reply once the local metadata contains the change, even if partitions are still opening', () => {
    const brokers = new StubCluster(1)
    brokers.elect(1)
    const node = brokers.node(1)
    node.heldUpTo = Number.POSITIVE_INFINITY
    node.reached = () => new Promise<void>(() => {})
    expect(brokers.clock.run(node.forwarding.submit(CREATE_TOPIC_COMMAND))).toMatchObject({ kind: 'unknown-topic' })
  })

  const taken = (text: string): ClusterCommand['kind'][] => {
    const brokers = new StubCluster(1)
    brokers.elect(1)
    void brokers.node(1).listener.onMessage({ nodeId: 2, directoryId: 'd' }, new TextEncoder().encode(text))
    return brokers.node(1).decided
  }

  test.each([
    '',
    'null',
    '7',
    '{}',
    '{"id":1}',
    '{"id":1,"command":null}',
    '{"id":1,"command":{"kind":"create-topic"}}',
  ])('throws PeerMessageRefused for the malformed message %p', (text) => {
    expect(() => taken(text)).toThrow(InvalidPeerMessageError)
  })

  test.each(['toString', 'of-a-newer-version', 'fence-broker'])(
    'ignores a forwarded command of the unsupported kind %p',
    (kind) => {
      expect(taken(JSON.stringify({ id: 1, command: { kind } }))).toEqual([])
    },
  )
})
