// Opens committed data folders that earlier releases left after SIGTERM and after kill -9. Every later release must
// return the same responses (possibly with added fields), deduplicate retries of acknowledged requests, and continue at
// the same offsets. Each broker's clock starts at the folder's creation time, so that no data has expired.

import { $, Glob } from 'bun'
import { afterEach, expect } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { BrokerProcess } from '../../support/broker-process.ts'
import { FIRST_PRODUCER, KEYED, NUMBERED, numbersOf, picture, sent } from './golden/contents.ts'
import { type Begun, shootAgain } from './golden/transactions.ts'
import { fakeClockEnvironment } from '../../support/fake-time.ts'
import { testRequiring } from '../../support/requirements.ts'

const GOLDEN = join(import.meta.dir, 'golden')
const folders: string[] = []

afterEach(() => {
  for (const folder of folders.splice(0)) rmSync(folder, { recursive: true, force: true })
})

interface GoldenSnapshot<Seen> {
  madeAt: number
  seen: Seen
}

/** Extracts an archive. Returns its recorded responses and the options that start a broker on it. */
async function unpackArchive<Seen>(archive: string) {
  const folder = mkdtempSync(join(tmpdir(), 'naru-golden-'))
  folders.push(folder)
  await $`tar -C ${folder} -xzf ${join(GOLDEN, archive)}`
  const { madeAt, seen } = (await Bun.file(join(folder, 'picture.json')).json()) as GoldenSnapshot<Seen>
  return { seen, start: { data: join(folder, 'data'), environment: fakeClockEnvironment(madeAt + 60_000) } }
}

async function expectRetriesDeduplicated(broker: BrokerProcess): Promise<void> {
  const keyed = { 'idempotency-key': KEYED.key, 'content-type': 'application/json' }
  const repeated = await sent(broker, KEYED.path, JSON.stringify(KEYED.body), keyed)
  expect(repeated.headers.get('idempotency-replayed')).toBe('true')
  const numbered = await sent(broker, NUMBERED.path, NUMBERED.body, numbersOf(FIRST_PRODUCER, NUMBERED.seq))
  expect(await numbered.json()).toMatchObject({ partitions: [{ baseOffset: NUMBERED.seq }] })
}

for (const archive of [...new Glob('*.tar.gz').scanSync(GOLDEN)].sort()) {
  testRequiring('faketime')(
    `a broker on an earlier release's data (${archive}) serves the same records, deduplicates retries and continues the offsets`,
    async () => {
      const { seen: expected, start } = await unpackArchive<Record<string, unknown>>(archive)
      const first = await BrokerProcess.start(start)
      try {
        expect(await picture(first)).toMatchObject(expected)

        await expectRetriesDeduplicated(first)
        expect(await picture(first)).toMatchObject(expected)

        const next = await sent(first, NUMBERED.path, 'next', numbersOf(FIRST_PRODUCER, NUMBERED.seq + 1))
        expect(await next.json()).toMatchObject({ partitions: [{ baseOffset: NUMBERED.seq + 1 }] })
        const appended = await first.call('POST', '/v1/topics/trimmed/records', { value: 'next' })
        expect(appended).toMatchObject({ partitions: [{ baseOffset: 5 }] })
      } finally {
        await first.kill()
      }

      const second = await BrokerProcess.start(start)
      try {
        const { records } = await second.call<{ records: unknown[] }>('GET', '/v1/topics/trimmed/records')
        expect(records).toMatchObject([{ offset: 3 }, { offset: 4 }, { offset: 5, value: 'next' }])
      } finally {
        await second.stop()
      }
    },
  )
}

for (const archive of [...new Glob('transactions/*.tar.gz').scanSync(GOLDEN)].sort()) {
  testRequiring('faketime')(
    `a broker on an earlier release's data (${archive}) keeps transaction outcomes and can commit the open transaction`,
    async () => {
      const { seen: begun, start } = await unpackArchive<Begun>(archive)
      const broker = await BrokerProcess.start(start)
      try {
        const valuesOf = async (isolation: string): Promise<unknown[]> => {
          const path = `/v1/topics/ledger/records?isolation=${isolation}`
          const { records } = await broker.call<{ records: { value: unknown }[] }>('GET', path)
          return records.map(({ value }) => value)
        }
        expect(await valuesOf('committed')).toEqual(['committed', 'at once'])
        const all = ['committed', 'aborted', 'at once', 'open', 'behind']
        expect(await valuesOf('uncommitted')).toEqual(all)
        const { offsets } = await broker.call<{ offsets: unknown[] }>('GET', '/v1/groups/copiers/offsets')
        expect(offsets).toMatchObject([{ topic: 'source', partition: 0, nextOffset: 2 }])

        const end = (transaction: string, verb: string) =>
          fetch(`${broker.url}/v1/transactions/${transaction}/${verb}`, { method: 'POST', proxy: '' })
        expect((await end(begun.committed, 'commit')).status).toBe(200)
        expect((await end(begun.committed, 'abort')).status).toBe(409)
        expect((await end(begun.aborted, 'abort')).status).toBe(200)
        expect((await end(begun.aborted, 'commit')).status).toBe(409)
        expect((await shootAgain(broker)).headers.get('idempotency-replayed')).toBe('true')

        await broker.call('POST', `/v1/topics/ledger/records?transaction=${begun.open}`, { value: 'later' })
        expect(await (await end(begun.open, 'commit')).json()).toMatchObject({ state: 'committed', visible: true })
        expect(await valuesOf('committed')).toEqual(['committed', 'at once', 'open', 'behind', 'later'])
      } finally {
        await broker.stop()
      }
    },
  )
}
