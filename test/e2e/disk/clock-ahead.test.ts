// Opens data folders that an earlier release (fcada91) left after SIGTERM and after kill -9. Its clock was ten years
// ahead for the fourth of five appends, and topic `t` retains records for a century. Later releases must find the
// records by wall-clock time, assign increasing timestamps to new records, and apply retention on time.

import { $, Glob } from 'bun'
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue, waitUntil } from '../../support/broker-process.ts'

const GOLDEN_FOLDER = join(import.meta.dir, 'golden/clock-ahead')
const VALUES = ['one', 'two', 'three', 'ahead', 'after']

interface FetchResponse {
  records: { value: string; appendedAt: number }[]
}

async function read(broker: BrokerProcess, query: string): Promise<string[]> {
  const { records } = await broker.call<FetchResponse>('GET', `/v1/topics/t/records?${query}`)
  return records.map(({ value }) => value)
}

async function append(broker: BrokerProcess, value: string): Promise<number> {
  const body = { records: [{ value }] }
  const { partitions } = await broker.call<{ partitions: { appendedAt: number }[] }>(
    'POST',
    '/v1/topics/t/records',
    body,
  )
  return partitions[0].appendedAt
}

for (const archive of [...new Glob('*.tar.gz').scanSync(GOLDEN_FOLDER)].sort()) {
  test(`if its data was written with a clock set in the future (${archive}), a broker keeps timestamps increasing, finds records by time and expires them`, async () => {
    const scratch = createScratchFolder('clock-ahead')
    await $`tar -C ${scratch.folder} -xzf ${join(GOLDEN_FOLDER, archive)}`
    const start = { data: join(scratch.folder, 'data') }
    let broker = await BrokerProcess.start(start)
    try {
      const openedAt = Date.now()
      expect(await read(broker, 'from=earliest')).toEqual(VALUES)
      expect(await read(broker, `from=earliest&until=@${openedAt + 1}`)).toEqual(VALUES)
      const sixth = await append(broker, 'six')
      await pollUntilTrue(Date.now() + 5_000, async () => Date.now() > openedAt + 50)
      const betweenAt = Date.now()
      expect(await append(broker, 'seven')).toBeGreaterThan(sixth)
      expect(await read(broker, `from=earliest&until=@${betweenAt}`)).toEqual([...VALUES, 'six'])
      expect(await read(broker, `from=@${betweenAt}`)).toEqual(['seven'])

      await broker.kill()
      broker = await BrokerProcess.start(start)
      expect(await read(broker, `from=@${betweenAt}`)).toEqual(['seven'])
      // A future `until` time is also compared with the wall clock, not with the stored timestamps that are ahead of
      // it.
      expect(await read(broker, `from=earliest&until=@${Date.now() + 3_600_000}`)).toEqual([...VALUES, 'six', 'seven'])
      expect(await read(broker, `from=earliest&until=@${Date.now() + 1}`)).toEqual([...VALUES, 'six', 'seven'])

      const config = { retentionMs: 1_000, segmentMs: 1_000 }
      await broker.call('PATCH', '/v1/topics/t', { config })
      await waitUntil(async () => (await read(broker, 'from=earliest')).length === 0)
      // Lengthen the retention, so that the next record cannot expire before it is read.
      await broker.call('PATCH', '/v1/topics/t', { config: { retentionMs: 3_600_000 } })
      expect(await append(broker, 'eight')).toBeGreaterThan(sixth)
      expect(await read(broker, 'from=earliest')).toEqual(['eight'])
    } finally {
      await broker.kill()
      scratch.remove()
    }
  })
}
