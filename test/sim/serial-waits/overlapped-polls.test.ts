// Checks that a poll reads from other brokers while its commit is in flight, and responds only after that commit.

import { expect, spyOn, test } from 'bun:test'
import { RemoteFetch } from '../../../src/core/data/forwarding/remote-fetch.ts'
import { leaveAssignedPositions } from '../../../src/core/services/groups/fetch-positions.ts'
import { GroupService } from '../../../src/core/services/groups/groups.ts'
import { GroupCoordinator } from '../../../src/core/services/groups/group-coordinator.ts'
import { CountingCluster } from './counting-cluster.ts'

async function startPolling() {
  const cluster = new CountingCluster()
  await cluster.call('PUT', '/v1/topics/t', { partitions: 6, replicationFactor: 3 })
  for (let partition = 0; partition < 6; partition++)
    await cluster.call('POST', `/v1/topics/t/partitions/${partition}/records`, Array(200).fill({ value: 1 }))
  await cluster.call('PUT', '/v1/groups/g/members/m', { topics: ['t'] })
  const due = Array(6).fill(0)
  let cursor = ''
  const poll = async () => {
    const page = await cluster.call('POST', `/v1/groups/g/members/m/poll?limit=10&commit=${cursor}`)
    expect(page.records).toHaveLength(10)
    for (const { partition, offset } of page.records) expect(offset).toBe(due[partition]++)
    cursor = page.cursor
  }
  await poll()
  return { cluster, poll }
}

test('a poll of three leaders waits only for the sync and the round trip of its commit', async () => {
  const { cluster, poll } = await startPolling()
  const trips = []
  for (cluster.entry of [1, 2, 3]) trips.push(await cluster.count('round trips', poll))
  expect([trips.sort((a, b) => a - b), await cluster.count('syncs', poll)]).toEqual([[1, 2, 2], 1])
})

test('a poll whose commit fails returns no records, and ends its fetches', async () => {
  const { cluster, poll } = await startPolling()
  const submit = Reflect.get(GroupCoordinator.prototype, 'submit')
  using _ = spyOn(GroupCoordinator.prototype, 'submit').mockImplementation(function (...args) {
    return submit.apply(this, args).then((reply) => (reply.kind === 'polled' ? { kind: 'no-space' } : reply))
  })
  using opened = spyOn(RemoteFetch.prototype, 'open')
  using left = spyOn(RemoteFetch.prototype, 'leave')
  expect(await poll().catch(String)).toContain('disk')
  cluster.pass(100)
  expect([opened.mock.calls.length, left.mock.calls.length]).toEqual([4, 4])
})

test('a poll whose coordinator has moved since its commit is refused', async () => {
  const refusal = { kind: 'coordinator-loading' }
  using polls = spyOn(GroupService.prototype, 'poll')
  await startPolling()
  const groups = polls.mock.contexts.at(-1)
  spyOn(groups, 'submitPoll').mockImplementation(async (_, onApplied) => {
    onApplied({ kind: 'fenced' }) // Any other reply must open nothing.
    return { kind: 'polled' }
  })
  Object.assign(groups.coordinators, { localCoordinator: () => null, refusalOf: () => refusal })
  expect(await groups.poll({ group: 'g' })).toBe(refusal)
  expect(() => leaveAssignedPositions(refusal)).not.toThrow()
})
