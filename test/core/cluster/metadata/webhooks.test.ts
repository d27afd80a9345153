import { expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { topicBackupRecords, type WebhookCommand } from '../../../../src/core/cluster/metadata/index.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

const hash = (n: number): string => n.toString(16).padStart(64, '0')
const put = (n: number): WebhookCommand => ({
  kind: 'put-webhook',
  topic: 't',
  name: `w${n}`,
  by: 'anonymous',
  hash: hash(n),
  settings: { verify: { scheme: 'github', secret: 'signing-secret' } },
})

function createRig(): ClusterMachineRig {
  const rig = new ClusterMachineRig()
  rig.submit({ kind: 'create-topic', name: 't' })
  return rig
}

test('after a webhook URL is rotated, the old URL stays valid for overlapMs, even if the command is repeated and a snapshot is loaded', () => {
  const rig = createRig()
  rig.submit(put(1))
  for (let i = 0; i < 2; i++)
    rig.submit({ kind: 'rotate-webhook', topic: 't', name: 'w1', hash: hash(2), overlapMs: 10 })
  const { webhooks } = rig.replayed(rig.machine.snapshot()).view()
  const validAfter = (ms: number): number[] =>
    [1, 2].filter((n) => webhooks.findByUrlHash(hash(n), rig.nowMs + ms) !== null)
  expect([validAfter(9), validAfter(10)]).toEqual([[1, 2], [2]])
})

test('limits the number of webhooks per topic, and deletes the webhooks when their topic is deleted', () => {
  const rig = createRig()
  for (let n = 0; n < limits.WEBHOOKS_PER_TOPIC_MAX; n++) rig.submit(put(n))
  expect(rig.submit(put(1_000))).toEqual({ kind: 'webhook-refused', why: 'too-many-webhooks' })
  expect(rig.submit(put(0)).kind).toBe('webhook')
  rig.submit({ kind: 'delete-topic', name: 't' })
  expect([rig.image.webhooks.count, rig.image.webhooks.findByUrlHash(hash(0), 0)]).toEqual([0, null])
})

test('the metadata that is copied to the archive contains no webhook', () => {
  const rig = createRig()
  rig.submit(put(1))
  const archived = JSON.stringify([...topicBackupRecords(rig.image)])
  expect(archived).toContain('topic-created')
  expect(archived).not.toMatch(/webhook|signing-secret/)
})

test.each([
  [2, [1, 2, 3]],
  [17, [1, ...Array.from({ length: 16 }, (_, i) => i + 3)]],
])('%d rotations with an overlap leave these URLs valid: %j', (count, valid) => {
  const rig = createRig()
  rig.submit(put(1))
  const rotate = (n: number, overlapMs: number): unknown =>
    rig.submit({ kind: 'rotate-webhook', topic: 't', name: 'w1', hash: hash(n), overlapMs })
  for (let n = 2; n <= count + 1; n++) rotate(n, 60_000)
  const validUrls = (): number[] => {
    const { webhooks } = rig.replayed(rig.machine.snapshot()).view()
    return [...Array(30).keys()].filter((n) => webhooks.findByUrlHash(hash(n), rig.nowMs) !== null)
  }
  expect(validUrls()).toEqual(valid)
  rotate(29, 0)
  expect(validUrls()).toEqual([29])
})
