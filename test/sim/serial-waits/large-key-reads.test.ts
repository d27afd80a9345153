// Checks that a leader reads and sends the large value of a key only after the client's broker has reserved its memory.

import { expect, spyOn, test } from 'bun:test'
import { PeerDataTransport } from '../../../src/core/data/forwarding/index.ts'
import { MemoryPool } from '../../../src/core/foundation/base/index.ts'
import { RecordExtractor } from '../../../src/core/services/keys/record-extractor.ts'
import { CountingCluster, LEADER, OTHER } from './counting-cluster.ts'

const VALUE = new Uint8Array(900_000).fill(120)
const TEXT = { 'content-type': 'text/plain' }

interface Reader {
  readonly path: string
  readonly headers?: Record<string, string>
  /** The leader must read the record to learn its ETag, but must still not send it. */
  readonly readsFirst?: boolean
  readonly result: unknown
}

const STATE = { records: ['a', 'b'].map((key) => ({ key, value: new TextDecoder().decode(VALUE) })) }
const READERS: Record<string, Reader> = {
  'a key': { path: 'keys/a', result: VALUE },
  'a wait for a key': { path: 'keys/a?wait=5s', result: VALUE },
  'a wait for a change': {
    path: 'keys/a?wait=5s',
    headers: { 'if-none-match': '"0"' },
    readsFirst: true,
    result: VALUE,
  },
  'a list of keys': { path: 'keys', result: { keys: [{ key: 'a' }, { key: 'b' }] } },
  'the state': { path: 'records?from=state&maxBytes=4MiB', result: STATE },
}

async function startWithKeys(query = ''): Promise<CountingCluster> {
  const cluster = new CountingCluster()
  await cluster.call('PUT', '/v1/topics/t', { partitions: 1, replicationFactor: 3, config: { keyIndex: 'on' } })
  cluster.placeLeaders()
  for (const key of ['a', 'b']) await cluster.call('PUT', `/v1/topics/t/keys/${key}${query}`, VALUE, TEXT)
  cluster.pass(1_000)
  return cluster
}

/** Calls `observe` with the arguments of each call of a method. */
function watch(prototype: object, method: string, observe: (...args: never[]) => void) {
  const original = prototype[method]
  return spyOn(prototype, method).mockImplementation(function (...args) {
    observe.apply(this, args)
    return original.apply(this, args)
  })
}

test.each(Object.keys(READERS).flatMap((name) => [LEADER, OTHER].map((entry) => [name, entry])))(
  '%s is reserved before it is read through broker %d',
  async (name, entry) => {
    const { path, headers, readsFirst = false, result } = READERS[name]
    const cluster = await startWithKeys()
    cluster.entry = entry

    const clientPools = new Set<MemoryPool>()
    const unreserved: string[] = []
    let checks = 0
    function check(step: string): void {
      checks++
      if (!clientPools.values().some(({ usedBytes }) => usedBytes >= VALUE.length)) unreserved.push(step)
    }
    using _pools = watch(MemoryPool.prototype, 'reserve', function () {
      if (this.stallMs < Infinity) clientPools.add(this)
    })
    using _reads = watch(RecordExtractor.prototype, 'copy', () => {
      if (readsFirst) checks++
      else check('read')
    })
    using _sends = watch(PeerDataTransport.prototype, 'send', (_, { kind }, bytes?: Uint8Array) => {
      if (kind === 'key-result' && bytes?.length > VALUE.length) check('sent')
    })

    const response = await cluster.call('GET', `/v1/topics/t/${path}`, undefined, headers)
    expect(unreserved).toEqual([])
    expect(checks).toBeGreaterThan(0)
    if (result === VALUE) expect(Buffer.compare(response, VALUE)).toBe(0)
    else expect(response).toMatchObject(result)
  },
)

test('a wait for a large key that has expired lasts its whole time', async () => {
  const cluster = await startWithKeys('?ttl=500ms')
  const wait = () => expect(cluster.call('GET', '/v1/topics/t/keys/a?wait=400ms')).rejects.toThrow('key-not-found')
  // The unit of the count is 40 ms.
  expect(await cluster.count('syncs', async () => wait())).toBe(10)
})

test.each(['keys/a', 'keys/a?wait=5s'])(
  'a crowd that reads %s stays within the send queue of the leader',
  async (path) => {
    const cluster = await startWithKeys()
    await cluster.call('PUT', '/v1/topics/t/keys/a', VALUE.subarray(0, 400_000), TEXT)
    cluster.entry = OTHER
    let peakShare = 0
    using _ = watch(PeerDataTransport.prototype, 'send', (_to, { kind }, _bytes, memory) => {
      if (kind === 'key-result' && memory)
        peakShare = Math.max(peakShare, memory.pool.usedBytes / memory.pool.limitBytes)
    })
    const headers = path.includes('wait') ? { 'if-none-match': '"0"' } : {}
    const values = await Promise.all(
      Array.from({ length: 30 }, () => cluster.call('GET', `/v1/topics/t/${path}`, undefined, headers)),
    )
    expect(values.map(({ length }) => length)).toEqual(Array(30).fill(400_000))
    expect(peakShare).toBeWithin(0.5, 1)
  },
)
