// A corrupt transaction marker on the only replica must not hide the records after it.

import { expect, test } from 'bun:test'
import { batchBytesOf, isTransactionMarker } from '../../../../src/core/storage/record/index.ts'
import { isSegmentPath } from '../../../../src/core/storage/log/index.ts'
import { FrontEndRig } from '../../../edge/operations/front-end-rig.ts'

test.each([
  ['commit', ['inside']],
  ['abort', []],
] as const)('committed reads pass the corrupt marker of a transaction that ended with %s', (end, inside) => {
  const rig = new FrontEndRig().start()
  rig.http('PUT', 'topics/t', { partitions: 1 })
  rig.transact('t', ['inside'], end)
  rig.write('t', ['later'])
  const { id } = rig.broker.image.topicNamed('t')!
  rig.run(rig.stopping())
  const paths = rig.disk.paths().filter((path) => path.includes(id))
  for (const path of paths.filter((one) => one.includes('.producers'))) rig.disk.remove(path)
  const file = rig.disk.open(paths.find(isSegmentPath)!, 'write')
  const bytes = new Uint8Array(file.size())
  file.read(bytes, 0)
  const markerAt = batchBytesOf(bytes, 0)
  expect(isTransactionMarker(bytes, markerAt)).toBe(true)
  const last = markerAt + batchBytesOf(bytes, markerAt) - 1
  file.write(Uint8Array.of(bytes[last] ^ 1), last)
  file.close()
  rig.disk = rig.disk.kill()
  rig.start().pass(61_000)
  const read = (query: string): string[] =>
    (rig.http('GET', `topics/t/partitions/0/records?${query}`).records ?? []).map(
      ({ value }: { value: string }) => value,
    )
  expect([read('from=2'), read('from=0&limit=1')]).toEqual([['later'], [...inside]])
})
