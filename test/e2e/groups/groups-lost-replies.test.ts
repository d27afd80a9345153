// Tests that a lost poll response commits nothing. A proxy drops or truncates responses and duplicates or delays
// requests, and the broker is killed and restarted. No unprocessed record may be committed, and no record may be
// skipped.

import { afterAll, expect, test } from 'bun:test'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { LossyProxy, type ProxyFault } from '../../support/lossy-proxy.ts'
import { GroupMember, ProcessedRecordLedger, type GroupMemberDeps } from '../soak/group-member.ts'
import { SeededRandom } from '../soak/seeded-random.ts'
import { RestartableBroker } from '../soak/restartable-broker.ts'

const PARTITIONS = 6
const RECORDS_PER_PARTITION = 400
const MEMBERS = 3
const COMPLETION_TIMEOUT_MS = 20_000
const PROXY_FAULTS: readonly ProxyFault[] = ['cut', 'cut', 'half', 'half', 'twice', 'late']

const scratch = createScratchFolder('lost')
const site = new RestartableBroker(scratch.folder)
const members: GroupMember[] = []
let proxy: LossyProxy | null = null

afterAll(async () => {
  await Promise.all(members.map((member) => member.die().catch(() => {})))
  proxy?.stop()
  await site.kill()
  scratch.remove()
})

async function fetchCommittedOffsets(group: string): Promise<number[]> {
  const places = Array.from({ length: PARTITIONS }, () => 0)
  const { offsets } = await site.broker.call<{ offsets: { partition: number; nextOffset: number }[] }>(
    'GET',
    `/v1/groups/${group}/offsets`,
  )
  for (const { partition, nextOffset } of offsets) places[partition] = nextOffset
  return places
}

test('skips no record and commits only processed records if polls are dropped, truncated, duplicated or delayed', async () => {
  const random = new SeededRandom(5)
  await site.start()
  await site.broker.call('PUT', '/v1/topics/lossy', { partitions: PARTITIONS })
  const line = Array.from({ length: RECORDS_PER_PARTITION }, (_, i) => `${i}\n`).join('')
  for (let partition = 0; partition < PARTITIONS; partition++) {
    const path = `/v1/topics/lossy/partitions/${partition}/records`
    const headers = { 'content-type': 'application/x-ndjson' }
    expect((await fetch(site.broker.url + path, { method: 'POST', body: line, headers })).status).toBe(200)
  }
  proxy = await LossyProxy.start(
    () => site.urlToRead(),
    (path) => (path.includes('/poll') && random.chance(0.4) ? random.pick(PROXY_FAULTS) : 'none'),
  )
  const ledger = new ProcessedRecordLedger(PARTITIONS)
  const world: GroupMemberDeps = {
    group: 'lossy',
    topic: 'lossy',
    ledger,
    join: { topics: ['lossy'] },
    random: random.fork(),
    url: async () => proxy!.url,
    restMsMax: 5,
    wait: '100ms',
    pollRecordsMax: 20,
  }
  for (let i = 0; i < MEMBERS; i++) members.push(new GroupMember(`m${i}`, world))
  const handledBehindCommitted = async (): Promise<number[]> => {
    const places = await fetchCommittedOffsets('lossy')
    const missed = places.flatMap((end, partition) => ledger.missedBelow(partition, end))
    expect(missed).toEqual([])
    return places
  }
  const allOf = (share: number) => async (): Promise<boolean> => {
    const places = await handledBehindCommitted()
    return places.reduce((sum, place) => sum + place, 0) >= share * PARTITIONS * RECORDS_PER_PARTITION
  }
  await pollUntilTrue(Date.now() + COMPLETION_TIMEOUT_MS, allOf(0.3))
  const acknowledged = [...ledger.acknowledged]
  await site.kill()
  await site.start()
  const after = await fetchCommittedOffsets('lossy')
  expect(after.every((place, partition) => place >= acknowledged[partition])).toBe(true)
  await pollUntilTrue(Date.now() + COMPLETION_TIMEOUT_MS, allOf(1))
  await Promise.all(members.map((member) => member.leave()))
  for (let partition = 0; partition < PARTITIONS; partition++) {
    expect(ledger.missedBelow(partition, RECORDS_PER_PARTITION)).toEqual([])
  }
  for (const kind of ['cut', 'half', 'twice', 'late'] as const) expect(proxy.done[kind]).toBeGreaterThan(3)
  expect(members.map(({ fencings }) => fencings)).toEqual(members.map(() => 0))
})
